// Invites and cluster addresses that the desktop app was started with. Any website can send one, so the user is asked
// before a cluster is contacted, and again before a pool is joined.

import { type JSX, Match, Switch, createEffect } from "solid-js";
import { useApp } from "../context";
import { t, tx } from "../i18n";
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
    else notify(t("This device already uses that server."));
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
          <Dialog title={t("Use this server?")} onClose={close}>
            <Form deed={t("Use it")} onSubmit={() => addCluster(link)}>
              <p>
                {tx(
                  "The link leads to the server at {host}. It will hold your account and see your network address, but can read no messages or files. Go on only if you trust whoever sent the link.",
                  { host: <strong>{link.host}</strong> },
                )}
              </p>
            </Form>
          </Dialog>
        )}
      </Match>
      <Match when={pendingLink() && !fits(pendingLink()!) && pendingLink()} keyed>
        {(link) => (
          <Dialog title={t("A link for another server")} onClose={close}>
            <p>
              {tx(
                "The link leads to {host}, and this device belongs to a different server. To use both, start a second device with the link: {code}",
                { host: <strong>{link.host}</strong>, code: <code>rockpool-desktop --home FOLDER LINK</code> },
              )}
            </p>
          </Dialog>
        )}
      </Match>
    </Switch>
  );
}
