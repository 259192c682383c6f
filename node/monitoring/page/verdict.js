// The status summary at the top of the web UI: a severity level, a short headline and a detail sentence.

import { plural } from "./units.js";

const isGone = (member) => member.state === "unreachable";
export const isIll = (member) => member.state === "up" && Boolean(member.health) && member.health !== "ok";

export function verdictOf({ node, leader, term, members, findings }) {
  const gone = members.filter(isGone);
  const reach = `${members.length - gone.length} of ${plural(members.length, "member")} reachable`;
  const health = members.find((member) => member.name === node)?.health ?? "";
  if (health.startsWith("repairing")) {
    const detail = `It cannot serve requests until the repair is complete. Health: ${health}`;
    return { level: "critical", headline: `${node} is repairing its log`, detail, isDoubtful: true };
  }
  // The other members may still have a leader if this node is the one that is partitioned.
  if (!leader || gone.some((member) => member.name === leader)) {
    const detail = `${reach}. ${node} cannot reach a leader, so it cannot serve reads or writes.`;
    return { level: "critical", headline: "No leader", detail, isDoubtful: true };
  }
  const detail = `${reach}, ${leader} leads in term ${term}.`;
  const countOf = (severity) => findings.filter((finding) => finding.severity === severity).length;
  const warning = (headline) => ({ level: "warning", headline, detail });
  const ill = members.find(isIll);
  if (countOf("critical") > 0) {
    return { level: "critical", headline: plural(countOf("critical"), "critical problem"), detail };
  }
  if (gone.length === 1) return warning(`Serving without ${gone[0].name}`);
  if (gone.length > 1) return warning(`Serving without ${gone.length} members`);
  if (countOf("warning") > 0) return warning(`Serving, with ${plural(countOf("warning"), "warning")}`);
  if (ill) return warning(`${ill.name} needs attention`);
  return { level: "ok", headline: "Healthy", detail };
}

// failure: { status, text } of a response that was not an overview. Status 0 means no response.
export function verdictOfFailure({ status, text }, node = "This node") {
  const again = "Retrying.";
  const say = (level, headline, detail) => ({ level, headline, detail, isDoubtful: true });
  if (status === 0) return say("critical", `${node} is not responding`, `Other members may still be serving. ${again}`);
  if (status === 401) return say("unknown", "Password required", "Reload the page to enter it.");
  return say("critical", `${node} returned no overview`, `${again} The response was HTTP ${status}${text ? `: ${text}` : "."}`);
}
