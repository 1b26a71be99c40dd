// The cluster's policy: who may sign up, the default quotas, and the contact for push services.

import { type JSX, Show, createSignal } from "solid-js";
import { type Overview, ask, createAction, poll } from "./api";
import { Choice, type Column, Dialog, Panel, Problem, Table } from "./parts";

type Entry = { name: string; value: string; is_default: boolean; meaning: string };

const POLL_EVERY_MS = 10_000;

export function SignUpChoice(props: { inForce: string }): JSX.Element {
  let wanted = "";
  const save = createAction(async () => {
    await ask("POST", "policy", { sign_ups: wanted });
    const { cluster } = await ask<Overview>("GET", "overview");
    const inForce = cluster?.user_access.sign_ups;
    if (inForce !== wanted)
      throw new Error(`The policy is changed, but this node’s own setting sign_ups keeps them ${inForce}.`);
  });
  function choose(rule: string): void {
    wanted = rule;
    void save.run();
  }
  return (
    <>
      <Choice<string>
        name="Who may sign up"
        among={{ open: 0, invited: 0, closed: 0 }}
        chosen={props.inForce}
        choose={choose}
      />
      <Problem text={save.error()} />
    </>
  );
}

function Change(props: { entry: Entry; close: () => void }): JSX.Element {
  const [value, setValue] = createSignal(props.entry.value);
  const save = createAction(() =>
    ask("POST", "policy", { [props.entry.name]: value().trim() || null }).then(props.close),
  );
  return (
    <Dialog title={`Change ${props.entry.name}`} close={props.close}>
      <form class="stack" onSubmit={save.run}>
        <label class="field">
          {props.entry.meaning}
          <input value={value()} placeholder="the default" onInput={(event) => setValue(event.target.value)} />
        </label>
        <Problem text={save.error()} />
        <div class="row buttons">
          <button type="button" onClick={() => props.close()}>
            Cancel
          </button>
          <button class="primary">Save</button>
        </div>
      </form>
    </Dialog>
  );
}

export function Policy(): JSX.Element {
  const policy = poll<Entry[]>(() => "policy", POLL_EVERY_MS);
  const [changing, setChanging] = createSignal<Entry>();
  const columns: Column<Entry>[] = [
    { name: "What", class: "wide", cell: (it) => it.meaning },
    { name: "Value", cell: (it) => <span classList={{ muted: it.is_default }}>{it.value || "none"}</span> },
    {
      name: "Action",
      cell: (it) => (
        <button aria-label={`Change ${it.name}`} onClick={() => setChanging({ ...it })}>
          Change
        </button>
      ),
    },
  ];
  return (
    <Panel title="Policy" hint="It holds for all nodes, and is part of backups.">
      <Table
        name="Policy"
        rows={policy.answer?.filter((it) => it.name !== "sign_ups") ?? []}
        columns={columns}
        empty={policy.error ?? "Asking the node…"}
      />
      <Show when={changing()} keyed>
        {(entry) => <Change entry={entry} close={() => setChanging()} />}
      </Show>
    </Panel>
  );
}
