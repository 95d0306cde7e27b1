// The demo's page: polls the state, and sends the visitor's faults.

/**
 * @typedef {{ name: string, state: string, connections: number, is_leader: boolean, admin_addr: string }} NodeStatus
 * @typedef {{ nodes: NodeStatus[], cut: number[] | null, is_whole: boolean, diagnosis: string | null, story: [number, string][] }} Scene
 * @typedef {Record<"sent" | "received" | "lost" | "late" | "duplicated" | "reordered" | "delay_ms_max", number>} Counts
 */

const POLL_MS = 200;
const ANSWER_MS_MAX = 5000;
const buttons = document.querySelectorAll("button");

/** @param {string} selector @param {ParentNode} parent */
const $ = (selector, parent = document) => /** @type {Element} */ (parent.querySelector(selector));

/** @param {Counts} counts */
function showCounts(counts) {
  const pending = counts.sent - counts.received - counts.lost;
  for (const [name, count] of Object.entries({ ...counts, pending })) $(`#${name}`).textContent = count.toLocaleString("en");
  $("#lost").classList.toggle("bad", counts.lost > 0);
}

/** @param {Scene} scene */
function showCluster({ nodes, cut, diagnosis, story }) {
  $("#doctor").toggleAttribute("hidden", diagnosis === null);
  if ($("#diagnosis").textContent !== diagnosis) $("#diagnosis").textContent = diagnosis;
  document.querySelectorAll(".node").forEach((shape, index) => {
    const { name, state, connections, is_leader, admin_addr } = nodes[index];
    shape.setAttribute("data-state", state);
    shape.setAttribute("href", `http://${admin_addr}/`);
    $(".name", shape).textContent = name;
    $(".state", shape).textContent = is_leader ? `${state}, leader` : state;
    $(".connections", shape).textContent = state === "serving" ? `${connections} connection${connections === 1 ? "" : "s"}` : "";
  });
  for (const line of document.querySelectorAll("line")) {
    const ends = String(line.dataset.ends).split(",").map(Number);
    line.classList.toggle("bad", ends.every((end) => cut?.includes(end)) || ends.some((end) => nodes[end].state === "killed"));
  }
  $("#story").replaceChildren(...story.map(([seconds, text]) => {
    const line = document.createElement("li");
    line.append(Object.assign(document.createElement("time"), { textContent: `${seconds.toFixed(1)} s` }), text);
    return line;
  }));
}

/** @param {string} text @param {boolean} allowsFaults */
function showStatus(text, allowsFaults) {
  // Screen readers announce each assignment.
  if ($("#status").textContent !== text) $("#status").textContent = text;
  for (const button of buttons) button.disabled = !allowsFaults;
}

for (const button of buttons) {
  // The next poll shows the result, also of a request that failed.
  button.onclick = () =>
    fetch("/fault", { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify(button.value) }).catch(() => {});
}

for (;;) {
  /** @type {{ cluster: Scene, counts: Counts } | undefined} */
  const state = await fetch("/state", { signal: AbortSignal.timeout(ANSWER_MS_MAX) }).then((answer) => answer.json()).catch(() => undefined);
  $("main").classList.toggle("stale", !state);
  if (state) {
    showCounts(state.counts);
    showCluster(state.cluster);
    const wait = state.cluster.diagnosis ? "The doctor looks for the cause." : "The demo repairs each fault after six seconds.";
    showStatus(state.cluster.is_whole ? "All nodes serve." : wait, state.cluster.is_whole);
  } else {
    showStatus("The demo does not answer. Start it again with: carillon demo", false);
  }
  await new Promise((resolve) => setTimeout(resolve, POLL_MS));
}
