// The page of `rockpool web`.

import { connect } from "./device/daemon";
import { start } from "./start";

start(connect);
