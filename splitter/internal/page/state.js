// The one state of a player. Its badge, its message and its retries follow from that.

const video = document.querySelector('video'), main = document.querySelector('main');

// isOpen: the server delivers, so that the progress of the video may change the state.
// isRetrying: the player tries again by itself.
// isFinal: it tries again only if the viewer asks for that, since repeated refusals could get the address banned. The
// state lasts until the server has accepted a request, whatever the buttons and the buffered media do.
const states = {
	connecting: { tone: 'warn' },
	ready: { tone: 'warn', badge: 'connecting', isOpen: true }, // a film has no badge, and plays in this state
	live: { tone: 'good', isOpen: true },
	past: { tone: 'muted', badge: 'time-shift', isOpen: true },
	stalled: { tone: 'warn', badge: 'no signal', isOpen: true },
	waiting: { tone: 'muted', isOpen: true }, // for the encoder; the edge keeps the connection for a while
	paused: { tone: 'muted' },
	offline: { tone: 'bad', isRetrying: true },
	full: { tone: 'warn', isRetrying: true },
	denied: { tone: 'bad', badge: 'access denied', isFinal: true },
	failed: { tone: 'bad', badge: 'cannot play', isFinal: true },
};

// A FatalError is an error that retrying cannot fix.
class FatalError extends Error {}

// responseError returns the error of an HTTP status, with a message for the viewer. Its delay is that of busyDelay.
function responseError(status, body, retryAfter) {
	const cause = explain(status, body), details = { status, body, delay: busyDelay(status, body, retryAfter) };
	if (status === 415) return Object.assign(new FatalError(cause + ' Use a player such as VLC over RTSP.'), details);
	return Object.assign(isDenial(status) ? new FatalError(cause) : new Error(cause), details);
}

const isDenial = status => status === 401 || status === 403;

// request fetches a file, and throws an error with a message for the viewer if that fails.
async function request(url, options) {
	const response = await fetch(url, { cache: 'no-store', ...options }).catch(err => {
		throw err.name === 'AbortError' ? err : new Error(noResponse);
	});
	if (response.ok) return response;
	throw responseError(response.status, await response.text().catch(() => ''), response.headers.get('Retry-After'));
}

// probe throws why a file cannot be loaded now. Neither a video element nor a download reveals that.
async function probe(url, signal) {
	const response = await request(url, { signal, headers: { Range: 'bytes=0-0' } });
	response.body?.cancel().catch(() => {}); // the server may have ignored the range
}

function stateOf(err) {
	if (err instanceof FatalError) return isDenial(err.status) ? 'denied' : 'failed';
	return err.delay ? 'full' : 'offline';
}

const state = {
	name: 'connecting',
	message: $('message').textContent,

	get isOpen() { return !!states[this.name].isOpen; },
	get isRetrying() { return !!states[this.name].isRetrying; },
	get isFinal() { return !!states[this.name].isFinal; },
	is(...names) { return names.includes(this.name); },

	// enter changes the state. Only another final state replaces a final one.
	enter(name, message = '') {
		if (!this.isFinal || states[name].isFinal) this.show(name, message);
	},

	// explain replaces the message of a state that is not final.
	explain(message) {
		if (!this.isFinal) this.show(this.name, message);
	},

	// fail enters the state of an error. A body that breaks off throws a TypeError.
	fail(err) {
		this.enter(stateOf(err), err instanceof TypeError ? 'The connection was lost.' : err.message);
		if (this.isFinal) video.pause();
	},

	// accept ends a failure, because the server has accepted a request.
	accept() {
		if (this.is('connecting')) this.show('ready', this.message);
		else if (this.isRetrying || this.isFinal) this.show('ready', video.dataset.file ? '' : 'Connecting …');
	},

	show(name, message) {
		const { tone, badge = name, isRetrying } = states[name];
		this.name = main.dataset.state = name;
		this.message = message;
		setText($('message'), isRetrying ? message + ' Trying again …' : message);
		if ($('state')) {
			setText($('state'), badge);
			$('state').className = 'badge ' + tone;
			$('poster').hidden = !this.is('waiting') && !(isRetrying && $('poster').firstChild);
		}
		updateControls();
	},
};

function setText(node, text) {
	if (node.textContent !== text) node.textContent = text; // screen readers repeat every change
}
