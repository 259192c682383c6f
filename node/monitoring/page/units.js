// Formats numbers for display. An unknown value (null) is shown as a dash, never as zero.

export const UNKNOWN = "–";
export const isKnown = Number.isFinite;

const known = (format) => (value) => (isKnown(value) ? format(value) : UNKNOWN);
const threeDigits = (value) => String(Number(value.toPrecision(3)));

function scaled(value, base, units) {
  let at = 0;
  for (; value >= 999.5 && at < units.length - 1; at++) value /= base;
  return threeDigits(value) + units[at];
}

export const count = known((value) => value.toLocaleString("en-US", { maximumFractionDigits: value < 10 ? 1 : 0 }));
export const brief = known((value) => scaled(value, 1000, ["", "k", "M", "G"]));
export const bytes = known((value) => scaled(value, 1024, [" B", " KiB", " MiB", " GiB", " TiB", " PiB"]));
export const micros = known((value) => scaled(value, 1000, [" µs", " ms", " s"]));
export const percent = known((value) => `${Math.round(value)} %`);
export const plural = (number, one, many = `${one}s`) => `${count(number)} ${number === 1 ? one : many}`;
export const entries = (number) => (number === 1 ? "1 entry" : `${brief(number)} entries`);

export const duration = known((ms) => {
  const seconds = Math.max(0, Math.floor(ms / 1000));
  if (seconds < 120) return `${seconds} s`;
  if (seconds < 7200) return `${Math.floor(seconds / 60)} min`;
  if (seconds < 172800) return `${Math.floor(seconds / 3600)} h`;
  return `${Math.floor(seconds / 86400)} days`;
});

// Times are shown in the browser's time zone.
export const clock = (ms) => new Date(ms).toTimeString().slice(0, 8);

// Includes the date unless it is today.
export function moment(ms, now) {
  const date = new Date(ms);
  if (date.toDateString() === new Date(now).toDateString()) return clock(ms);
  return `${date.toDateString().slice(4, 10)} ${clock(ms)}`;
}

export function zone() {
  const minutes = -new Date().getTimezoneOffset();
  if (minutes === 0) return "UTC";
  const rest = String(Math.abs(minutes) % 60).padStart(2, "0");
  return `UTC${minutes < 0 ? "−" : "+"}${Math.floor(Math.abs(minutes) / 60)}:${rest}`;
}
