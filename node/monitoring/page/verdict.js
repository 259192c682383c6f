// What the top of the page says: a level, a headline that is read in a second, and a sentence.

import { plural } from "./units.js";

const isGone = (member) => member.state === "unreachable";
export const isIll = (member) => member.state === "up" && Boolean(member.health) && member.health !== "ok";

export function verdictOf({ node, leader, term, members, findings }) {
  const gone = members.filter(isGone);
  const reach = `${members.length - gone.length} of ${plural(members.length, "member")} in reach`;
  const health = members.find((member) => member.name === node)?.health ?? "";
  if (health.startsWith("repairing")) {
    const detail = `It serves nothing until that is done. Its health: ${health}`;
    return { level: "critical", headline: `${node} is repairing its log`, detail, isDoubtful: true };
  }
  // The others may have a leader all the same: this node may be the one that is cut off.
  if (!leader || gone.some((member) => member.name === leader)) {
    const detail = `${reach}. ${node} hears no leader, so it serves no reads or writes.`;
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

// failure: { status, text } of an answer that was no overview; status 0: there was none.
export function verdictOfFailure({ status, text }, node = "This node") {
  const again = "The page keeps asking.";
  const say = (level, headline, detail) => ({ level, headline, detail, isDoubtful: true });
  if (status === 0) return say("critical", `${node} does not answer`, `The others may well be serving. ${again}`);
  if (status === 401) return say("unknown", "A password is needed", "Reload the page to enter it.");
  return say("critical", `${node} gives no overview`, `${again} The answer is HTTP ${status}${text ? `: ${text}` : "."}`);
}
