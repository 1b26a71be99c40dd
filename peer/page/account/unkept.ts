import { remembered } from "../ui/remembered";

/** The login name of an account that was made here, and whose recovery key nobody has said to have kept. */
export const [unkept, setUnkept] = remembered("recovery-key.unkept");
