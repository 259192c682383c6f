// The clients of this node whose commands have waited longest.

import { byId, copyOf, setList, setText } from "./dom.js";
import { count, duration, moment } from "./units.js";

export function showWaits({ waits = [], wait_count: total = 0, node, time_ms: now }) {
  byId("waiting").hidden = total === 0;
  setText(byId("waiting-head"), `Waiting clients of ${node}: ${count(total)}`);
  setList(byId("waits"), waits, (wait) => wait.client, () => copyOf("event"), (item, wait) => {
    const blocker = wait.blocked_by ? `, blocked by ${wait.blocked_by}` : "";
    setText(item.querySelector("time"), moment(now - wait.wait_ms, now));
    setText(item.querySelector("b"), wait.client);
    setText(item.querySelector("span"), `${wait.reason} for ${duration(wait.wait_ms)}${blocker}`);
  });
}
