// Asks the node for its status, and draws it. A page that nobody sees asks nothing.
import { ask, hasLoggedIn, logIn } from './ask.js';
import { cluster } from './cluster.js';
import { note, seconds, show } from './dom.js';
import { offerKeys } from './key.js';
import { node } from './node.js';

const EVERY_MS = 2000;
const [UNAUTHORIZED, FORBIDDEN] = [401, 403];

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
  part('login').hidden = true;
  if (status.keyspaces) offerKeys(status.keyspaces, status.node);
}

// A restricted user gets no status, but may look up keys.
async function drawRefusal({ code, body }) {
  const keyspaces = code === FORBIDDEN && hasLoggedIn() ? (await ask('keyspaces'))?.body : null;
  const isRestricted = Array.isArray(keyspaces);
  let why = note('bad', 'Refused:', body.reason);
  if (isRestricted) why = note('busy', 'This user is restricted,', 'and may only look up keys.');
  if (code === UNAUTHORIZED) why = hasLoggedIn() ? note('bad', 'The user or the password is wrong.') : note('busy', 'This node needs a password.');
  document.title = 'Esker';
  show(part('contact'), why);
  ['identity', 'cluster', 'node'].forEach((id) => show(part(id)));
  part('login').hidden = code === FORBIDDEN && !isRestricted;
  offerKeys(isRestricted ? keyspaces : [], null);
}

function drawSilence() {
  document.title = '(!) Esker does not answer';
  const age = heardAt && `The page shows what it said ${seconds((Date.now() - heardAt) / 1000)} ago, and keeps asking.`;
  show(part('contact'), note('bad', 'This node does not answer.', age));
}

async function refresh() {
  clearTimeout(timer);
  if (document.hidden || isAsking) return;
  // The figures of a page that was hidden are old, until the node answers.
  if (heardAt && Date.now() - heardAt > 2 * EVERY_MS) document.body.classList.add('stale');
  isAsking = true;
  const answer = await ask('status?recent=true');
  [isAsking, timer] = [false, setTimeout(refresh, EVERY_MS)];
  document.body.classList.toggle('stale', !answer);
  if (!answer) return drawSilence();
  const isFirst = !heardAt;
  heardAt = Date.now();
  if (answer.body.state === 'refused') await drawRefusal(answer);
  else draw(answer.body);
  // The browser has scrolled there while the sections above were still empty.
  if (isFirst && location.hash) part(location.hash.slice(1))?.scrollIntoView();
}

part('login').addEventListener('submit', (event) => {
  event.preventDefault();
  logIn(event.target.elements.user.value, event.target.elements.password.value);
  refresh();
});
document.addEventListener('visibilitychange', refresh);
refresh();
