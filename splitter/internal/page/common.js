// What all viewer pages share.

const $ = id => document.getElementById(id);
const pause = ms => new Promise(done => setTimeout(done, ms));
const once = (target, event, signal) =>
	new Promise(done => target.addEventListener(event, done, { once: true, signal }));
const sentence = text => text[0].toUpperCase() + text.slice(1) + '.';
const params = new URLSearchParams(location.search);

// queryWithout returns the page's query, unchanged but for the parameters that match names. Every link and request
// repeats it, because it may hold a token or select a channel.
const queryWithout = (names, page = location) =>
	page.search.slice(1).split('&').filter(p => p && !names.test(p.split('=')[0])).join('&');
const addQuery = (url, query) => query ? url + (url.includes('?') ? '&' : '?') + query : url;
// queryOf encodes those pairs of a name and a value whose value is set.
const queryOf = pairs => String(new URLSearchParams(pairs.filter(([, value]) => value)));

function formatTime(seconds) {
	const s = Math.floor(seconds) || 0, pad = n => String(Math.floor(n)).padStart(2, '0');
	return (s >= 3600 ? `${Math.floor(s / 3600)}:${pad(s / 60 % 60)}` : Math.floor(s / 60)) + ':' + pad(s % 60);
}

function drawIcons(root) {
	for (const node of root.querySelectorAll('[data-icon]')) node.prepend(icon(node.dataset.icon));
}

function toggleFullscreen(node) {
	if (document.fullscreenElement) document.exitFullscreen();
	else node.requestFullscreen();
}

// The edge's refusals that have no explanation in their body, by reason phrase.
const refusals = new Map(Object.entries({
	'Unauthorized': 'Access denied: the URL of this page needs a valid token.',
	'Forbidden': 'Access denied: your link or account has expired, or does not cover this stream.',
	'Temporarily Banned': 'Access denied: your address is blocked for now.',
	'Too Many Sessions': 'You have reached your limit of open streams. Close another one.',
	'Too Many Requests': 'Too many viewers are connecting at once.',
	'Capacity Reached': 'The server is full: it has reached its limit of viewers.',
	'Not Enough Bandwidth': 'The server is full: it has no bandwidth left for this stream.',
	'Shutting Down': 'The server is shutting down.',
	'Overloaded': 'The server is full: it is overloaded.',
	'Authorization Unavailable': 'The server cannot check your access now.',
	'Origin Down': 'The source is unreachable.',
	'Origin Timed Out': 'The source is not responding.',
	'Origin Refused': 'The source rejects the credentials of this server.',
	'Bad Origin': 'The source sends an invalid response.',
}));

// explain returns the cause of an HTTP error as a sentence.
function explain(status, body) {
	const [, detail] = /^[\w ]+: (.+?)\.?\n?$/.exec(body) || []; // a proxy's error page has none
	if (detail) return sentence(detail.split('; check ')[0]); // the advice is for operators
	if (status === 404) return 'There is no such stream now.';
	return refusals.get(body.trim()) || (status === 401 || status === 403 ? refusals.get('Unauthorized') :
		`The server responds with status ${status}.`);
}

// busyDelay returns the milliseconds to wait after a refusal at a limit, and 0 after any other error. It adds up to a
// second to Retry-After, so that refused viewers do not return together.
function busyDelay(status, body, retryAfter) {
	const isBusy = status === 429 || /^(Capacity Reached|Not Enough Bandwidth|Overloaded)/.test(body);
	return isBusy ? 1000 * (Math.min(Number(retryAfter) || 2, 60) + Math.random()) : 0;
}

const noResponse = 'The server is not responding.';

drawIcons(document);
