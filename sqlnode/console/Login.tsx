import icon from "../../proto/pages/icon.svg";
import { createAction, ended, logIn } from "./api";
import { Problem } from "./parts";

export function Login() {
  let role!: HTMLInputElement, password!: HTMLInputElement;
  const action = createAction(() => logIn(role.value, password.value));
  return (
    <main class="login">
      <form class="card stack" onSubmit={action.run}>
        <h1 class="row">
          <img src={icon} alt="" width="32" height="32" />
          Rockpool console
        </h1>
        <p class="muted">Log in with a SQL role of this cluster.</p>
        <label class="field">
          Role
          <input ref={role} value="root" required autocomplete="username" autocapitalize="none" spellcheck={false} />
        </label>
        <label class="field">
          Password
          <input ref={password} type="password" required autofocus autocomplete="current-password" />
        </label>
        <Problem text={action.error() || ended()} />
        <button class="primary">{action.busy() ? "Checking…" : "Log in"}</button>
        <p class="muted small">
          No password at hand? On the node’s host, <code>rockpool-node console</code> prints a link that logs you in.
        </p>
      </form>
    </main>
  );
}
