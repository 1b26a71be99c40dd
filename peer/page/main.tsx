// The page of `rockpool web`.

import { withDesktop } from "./desktop/device";
import { connect } from "./device/daemon";
import { start } from "./start";

start(() => connect().then(withDesktop));
