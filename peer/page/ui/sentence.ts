// A device words its errors for a terminal. On a page, advice to run a command gives way to where the button is.

/** The beginning of a command, and what does the same here. */
const INSTEAD: [string, string][] = [
  ["login", "Log in again."],
  ["contact verify", "Compare words with them, under People."],
  ["device revoke", "If that was not you, revoke it and change your password, under Account."],
  ["doctor", "The Doctor may know why."],
  ["saved", "Make room under Saved."],
  ["announce", "You can put it to a vote."],
  ["status", "Try again when it is back."],
];
const OLDER_DAEMON = 'An older Rockpool has this pool open. Run "rockpool close", then open it again here.';
const NEW_KEY = /(?:Log in with a new device key|Make a new one for this account \(.*\))\.$/;
const ASIDE = / \((?:[^()]*: )?rockpool [^()]*\)/g;
const COMMAND = /(?:^|: |see |run |")rockpool ([a-z].*)/is;

/** An error, or any words of the device, as a sentence for people. `commands` leaves those in. */
export function sentence(error: unknown, { commands = false } = {}): string {
  const text = (error instanceof Error ? error.message : String(error)).trim();
  if (text.startsWith("not a request: unknown variant")) return OLDER_DAEMON;
  if (commands) return COMMAND.test(text) ? capital(text) : closed(text);
  const clauses = text
    .replace(NEW_KEY, "Start as a new device.")
    .replace(ASIDE, "")
    .split(/(?<=[.;]) /);
  const advice = clauses.findIndex((clause, index) => index > 0 && COMMAND.test(clause));
  if (advice < 0) return closed(clauses.join(" "));
  const command = clauses[advice].match(COMMAND)![1];
  const instead = INSTEAD.find(([beginning]) => command.startsWith(beginning))?.[1] ?? "";
  return `${closed(clauses.slice(0, advice).join(" "))} ${instead}`.trim();
}

export const capital = (text: string) => text.charAt(0).toUpperCase() + text.slice(1);
const closed = (text: string) => capital(/[.?!…]$/.test(text) ? text : `${text.replace(/;$/, "")}.`);
