// Invites and cluster addresses that the desktop app was started with. Any website can send one, so the user is asked
// before a cluster is contacted, and again before a pool is joined.

import { type JSX, Match, Switch, createEffect } from "solid-js";
import { useApp } from "../context";
import { holdInvite } from "../shell/route";
import { Dialog } from "../ui/Dialog";
import { Form } from "../ui/Form";
import { type Link, askShell, pendingLink, setPendingLink } from "./shell";

/** A cluster has several nodes and can replace its CA, so either the address or the fingerprint may differ. */
function isSameCluster(ours: string, theirs: string) {
  const parts = (address: string) => address.toLowerCase().split("/#");
  return parts(ours).some((part, index) => part === parts(theirs)[index]);
}

export function DesktopLinks(): JSX.Element {
  const { device, home, refresh, notify } = useApp();
  const close = () => void setPendingLink();
  // A web invite does not name its cluster. If it is for another, this device's cluster refuses it.
  const fits = ({ cluster }: Link) => !!home().server && (!cluster || isSameCluster(home().server!, cluster));

  createEffect(() => {
    const link = pendingLink();
    if (!link || !fits(link)) return;
    close();
    if (link.code) holdInvite(link.code);
    else notify("This device already uses that cluster.");
  });

  async function addCluster({ cluster, site, code }: Link) {
    const address = cluster ?? (await askShell("find_cluster", { invite: `${site}/#/invite/${code}` }));
    await device.ask("add_server", { address });
    close();
    if (code) holdInvite(code);
    await refresh();
  }

  return (
    <Switch>
      <Match when={!home().server && pendingLink()} keyed>
        {(link) => (
          <Dialog title="Use this cluster?" onClose={close}>
            <Form deed="Use it" onSubmit={() => addCluster(link)}>
              <p>
                The link leads to the cluster at <strong>{link.host}</strong>. It will hold your account and see your
                network address, but can read no messages or files. Go on only if you trust whoever sent the link.
              </p>
            </Form>
          </Dialog>
        )}
      </Match>
      <Match when={pendingLink() && !fits(pendingLink()!) && pendingLink()} keyed>
        {(link) => (
          <Dialog title="A link for another cluster" onClose={close}>
            <p>
              The link leads to <strong>{link.host}</strong>, and this device belongs to a different cluster. To use
              both, start a second device with the link: <code>rockpool-desktop --home FOLDER LINK</code>
            </p>
          </Dialog>
        )}
      </Match>
    </Switch>
  );
}
