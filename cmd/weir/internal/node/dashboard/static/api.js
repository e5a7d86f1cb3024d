// The client of /api/v1.

// The base keeps a reverse proxy's prefix, and drops credentials from the address bar, which fetch would refuse.
const base = new URL('api/v1/', location.origin + location.pathname);

// url returns the URL of an operation. It leaves out empty parameters. prompt=none keeps the browser from holding
// back a 401 response behind its login prompt, which would look like a timeout.
export function url(operation, params = {}) {
  const query = new URLSearchParams(Object.entries({...params, prompt: 'none'}).filter(([, value]) => value));
  return `${base}${operation}?${query}`;
}

// at returns an operation whose path ends in a name, such as that of a stream.
export const at = (collection, name) =>
  collection + '/' + name.replace(/^\//, '').split('/').map(encodeURIComponent).join('/');

// An AccessError means that the edge serves no request of this page. Its state is 'down' or 'signed out'.
export class AccessError extends Error {
  constructor(state) {
    super(state === 'down' ? 'This edge does not respond.' : 'This edge has rejected the admin token.');
    this.state = state;
  }
}

// errorOf converts an error response. The API's own are problem details; others are from its guard or a reverse proxy.
async function errorOf(response) {
  if (response.status === 401) return new AccessError('signed out');
  const problem = await response.json().catch(() => null);
  if (problem?.detail) return new Error([problem.detail, ...problem.errors ?? []].join(': '));
  if (response.status >= 502) return new AccessError('down');
  return new Error(`the response has the status ${response.status}`);
}

// request returns the response's JSON, or throws an Error whose message is for the operator.
export async function request(method, operation, {params, body, timeout = 30_000} = {}) {
  const options = {method, body: JSON.stringify(body), signal: AbortSignal.timeout(timeout)};
  if (body) options.headers = {'Content-Type': 'application/json'};
  const response = await fetch(url(operation, params), options).catch(() => {
    throw new AccessError('down');
  });
  if (!response.ok) throw await errorOf(response);
  return response.status === 204 ? null : response.json();
}

export const get = (operation, params) => request('GET', operation, {params, timeout: 10_000});

export const countStreams = node => Object.values(node.streams).reduce((a, b) => a + b);

// setting returns the value of a flag.
export const setting = async name => (await get('config')).settings.find(s => s.name === name).value;

const eventTypes = [
  'alert.raised', 'alert.cleared',
  'stream.up', 'stream.down', 'stream.idle', 'stream.switched', 'origin.up', 'origin.down', 'publisher.connected',
  'publisher.disconnected', 'push.up', 'push.down', 'push.idle', 'timeshift.gap', 'timeshift.exported', 'gap',
];

// onEvent calls listener after each event of the edge. A browser has only six connections to a server, so one tab reads
// the events for all. Over plain HTTP, which has no Web Locks, that is the tab with the focus.
export function onEvent(listener) {
  const tabs = new BroadcastChannel(base);
  tabs.onmessage = listener;
  let source;
  function connect() {
    source?.close();
    source = new EventSource(url('events'));
    for (const type of eventTypes) {
      source.addEventListener(type, () => {
        tabs.postMessage(type);
        listener();
      });
    }
    // The browser gives up after an error response, as from a reverse proxy while the edge restarts.
    source.onerror = ({target}) => setTimeout(() => target === source && target.readyState === 2 && connect(), 5000);
  }
  if (navigator.locks) return navigator.locks.request(String(base), () => new Promise(connect)); // until the tab closes
  if (document.hasFocus()) connect();
  addEventListener('focus', connect);
  addEventListener('blur', () => {
    source?.close();
    source = null;
  });
}
