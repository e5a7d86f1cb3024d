// What the players of VOD share.

const stallTimeout = 2;  // seconds without media, after which the player checks the server
const checkTimeout = 15; // seconds
const maxBackoff = 8;    // seconds

const sourceURL = withQuery(video.dataset.file);
const resumed = new EventTarget();

const isStarved = () => video.readyState < video.HAVE_FUTURE_DATA && (video.seeking || !video.paused);

// checkServer throws if the server fails, and reports whether it has responded in time.
async function checkServer() {
	const signal = AbortSignal.timeout?.(checkTimeout * 1000);
	return probe(sourceURL, signal).then(() => true, err => {
		if (signal?.aborted) return false;
		throw err;
	});
}

// checkStalls throws if the server fails during a stall, and otherwise returns once isOver is true. A request may hang,
// and a video element retries silently for half a minute. A silent server may only be slow, so its requests go on. They
// count as lost once it responds again.
async function checkStalls(isOver) {
	let wasSilent = false;
	for (let since = Date.now(); !isOver(); await pause(250)) {
		if (!isStarved()) {
			if (wasSilent) state.accept();
			wasSilent = false;
			since = Date.now();
		}
		if (Date.now() - since < stallTimeout * 1000) continue;
		const at = video.currentTime, isSilent = !await checkServer();
		since = Date.now();
		if (!isStarved() || video.currentTime !== at) continue;
		if (wasSilent && !isSilent) throw new Error('The connection was lost.');
		if (isSilent) state.fail(new Error(noResponse));
		wasSilent = isSilent;
	}
}

// keepPlaying calls play, which throws when it fails, for as long as the page is open. After a failure it first waits
// for the server, so that the position and the buffer outlast an outage. It backs off if play keeps failing at one
// position.
async function keepPlaying(play) {
	for (let failures = 0; ;) {
		const at = video.currentTime;
		let hasPlayed = false;
		try {
			if (!state.is('connecting')) await checkServer();
			state.accept();
			hasPlayed = true;
			await play();
		} catch (err) {
			state.fail(err);
			failures = hasPlayed && Math.abs(video.currentTime - at) < 1 ? failures + 1 : 0;
			const delay = Math.min(2 ** failures, maxBackoff) * (500 + 1000 * Math.random());
			await (err instanceof FatalError ? once(resumed, 'resume') : pause(err.delay || delay));
		}
	}
}

// setAutoplay notes whether the viewer wants to play, which outlasts an error and a new source. After a FatalError, it
// starts another attempt.
function setAutoplay(isOn) {
	video.autoplay = isOn;
	if (isOn) resumed.dispatchEvent(new Event('resume'));
	updateControls();
}

playback.isPlaying = () => video.autoplay && !state.isFinal;
playback.play = () => {
	setAutoplay(true);
	video.play().catch(() => {}); // the state gives the cause
};
playback.pause = () => {
	setAutoplay(false);
	video.pause();
};
for (const event of ['play', 'pause']) video.addEventListener(event, () => video.error || setAutoplay(!video.paused));
