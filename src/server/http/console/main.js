// Asks the node for its status, and draws it. A page that nobody sees asks nothing.
import { cluster } from './cluster.js';
import { note, seconds, show } from './dom.js';
import { offerKeys } from './key.js';
import { node } from './node.js';

const EVERY_MS = 2000;
const PATIENCE_MS = 5000;

const part = (id) => document.getElementById(id);
let [heardAt, timer, isAsking] = [null, null, false];

function draw(status) {
  const address = status.node?.members.find((member) => member.id === status.node.id)?.peer ?? status.listen?.peer;
  document.title = `${status.ready && !status.problems.length ? '' : '(!) '}Esker ${address}`;
  show(part('identity'), `node ${address} · version ${status.version} · up ${seconds(status.uptime_seconds)}`);
  show(part('contact'), !status.ready && note('bad', 'This node is not ready:', status.reason));
  show(part('cluster'), status.node && cluster(status));
  // A node that opens its store knows nothing more.
  show(part('node'), status.trees && node(status));
  if (status.keyspaces) offerKeys(status);
}

async function refresh() {
  clearTimeout(timer);
  if (document.hidden || isAsking) return;
  isAsking = true;
  const asked = fetch('status?recent=true', { signal: AbortSignal.timeout(PATIENCE_MS) });
  const status = await asked.then((response) => (response.ok ? response.json() : null)).catch(() => null);
  [isAsking, timer] = [false, setTimeout(refresh, EVERY_MS)];
  document.body.classList.toggle('stale', !status);
  if (status) {
    heardAt = new Date();
    return draw(status);
  }
  document.title = '(!) Esker does not answer';
  const age = heardAt && `The page shows what it said at ${heardAt.toISOString()}, and keeps asking.`;
  show(part('contact'), note('bad', 'This node does not answer.', age));
}

document.addEventListener('visibilitychange', refresh);
refresh();
