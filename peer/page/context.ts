// What every part of the page may lean on.

import { type Accessor, createContext, useContext } from "solid-js";
import type { Events, HomeView, MemberView, StatusView } from "./api";
import type { Device } from "./device";

export interface App {
  device: Device;
  home: Accessor<HomeView>;
  refresh(): Promise<void>;
  /** Says something in passing, to screen readers too. */
  notify(text: string): void;
  /** Shows why `work` failed, unless it was cancelled. */
  attempt<T>(work: Promise<T>): Promise<T | undefined>;
  /** Asks before something that can't be undone; `deed` labels the button. */
  confirm(question: string, deed: string): Promise<boolean>;
}

/** The open pool. What is inside of it is made anew when another one is opened. */
export interface Pool {
  id: string;
  status: Accessor<StatusView>;
  /** As last heard from the cluster. */
  members: Accessor<MemberView[]>;
  /** The members by the ids of their devices, revoked ones included. */
  owners: Accessor<Map<string, MemberView>>;
  /** Asks for them now, after a change that no event tells of. */
  refreshMembers(): Promise<void>;
  /** Listens until the calling component goes. */
  on<Name extends keyof Events>(name: Name, listen: (event: Events[Name]) => void): void;
}

export const AppContext = createContext<App>();
export const PoolContext = createContext<Pool>();
export const useApp = () => useContext(AppContext)!;
export const usePool = () => useContext(PoolContext)!;
