// HLS media playlists, and the subtitles that they list. A position is the Unix time if the playlist has dates, and
// otherwise the time from its start.

const ahead = 30; // seconds to load beyond the playback position
const behind = 20; // seconds of played media to keep
const maxDrift = 0.5; // seconds by which dates may depart from timestamps before that counts as a discontinuity

// get fetches a file, and retries once a second while the server is unavailable. Unless retries is 0, it waits for a
// full server without a limit, and the player's state shows the outage. Its errors are those of request.
async function get(url, signal, retries = 30) {
	for (let tries = 0; ; tries++) {
		try {
			const response = await request(url, { signal, cache: 'default' });
			if (retries > 0 && state.isRetrying) state.accept();
			return response;
		} catch (err) {
			signal?.throwIfAborted();
			const isTemporary = [undefined, 429, 502, 503, 504].includes(err.status);
			const mayRetry = err.delay ? retries > 0 : tries < retries;
			err.unconverted = tries > 0 && /audio conversion [^.\n]*/.exec(err.body)?.[0]; // the video must not wait
			const isPlaying = video.readyState >= video.HAVE_FUTURE_DATA;
			const keepsBuffer = video.dataset.file && isPlaying && !(err instanceof FatalError); // a film plays up to the gap
			if (!(isTemporary || keepsBuffer) || !mayRetry || err.unconverted) throw err;
			if (isTemporary) state.fail(err);
			await pause(err.delay && !isPlaying ? err.delay : 1000); // a long wait would drain the buffer
		}
	}
}

// resolve returns the URL of a listed file, with those parameters of the page that it lacks.
function resolve(uri, base = location.href) {
	const url = new URL(uri, base);
	return addQuery(url.href, query.split('&').filter(p => !url.searchParams.has(p.split('=')[0])).join('&'));
}

const attributesOf = line => Object.fromEntries([...line.matchAll(/([A-Z-]+)=(?:"([^"]*)"|([^,\n]*))/g)]
	.map(([, name, quoted, plain]) => [name, quoted ?? plain]));

// parseChunks returns the parts of a media playlist, and the segments that have none.
function parseChunks(text) {
	const chunks = [];
	let end = 0, init, segment = {};
	const add = (duration, chunk) => chunks.push({ ...chunk, init, start: end, end: end += parseFloat(duration) });
	for (const line of text.split('\n')) {
		const [, tag, value] = /^#EXT(?:-X-)?([A-Z-]+):?(.*)/.exec(line) ?? [];
		if (tag === 'MAP') init = attributesOf(value).URI;
		else if (tag === 'PROGRAM-DATE-TIME') end = Date.parse(value) / 1000;
		else if (tag === 'GAP') segment.isGap = true;
		else if (tag === 'INF') segment.duration = value;
		else if (tag === 'PART') {
			const { DURATION, URI, INDEPENDENT, GAP } = attributesOf(value);
			add(DURATION, { uri: URI, isKey: !!INDEPENDENT, isGap: !!GAP });
			segment.hasParts = true;
		} else if (line && !tag) {
			if (!segment.hasParts) add(segment.duration, { uri: line, isKey: true, isGap: segment.isGap });
			segment = {};
		}
	}
	return chunks;
}

class Playlist {
	chunks = [];
	expires = 0;

	constructor(url, retries) { Object.assign(this, { url, retries }); }

	get end() { return this.chunks.at(-1)?.end ?? 0; }

	// after returns the chunk that follows a position, if it is listed yet. It reloads the playlist as needed.
	async after(at, signal) {
		const find = () => this.chunks.find(c => c.end - Math.min(0.1, (c.end - c.start) / 2) > at);
		const isNeeded = !find() || this.skipUntil && this.end < at + 300; // deltas need a recent playlist
		if (isNeeded && !this.isComplete && Date.now() > this.expires) await this.load(signal);
		return find();
	}

	async load(signal) {
		const began = Date.now(), canSkip = began < this.expires + 1000 * this.skipUntil / 3; // rfc8216bis §6.3.7
		const text = await (await get(addQuery(this.url, canSkip && '_HLS_skip=YES'), signal, this.retries)).text();
		const interval = /PART-TARGET=([\d.]+)/.exec(text)?.[1] ?? /TARGETDURATION:(\d+)/.exec(text)[1] / 2;
		const chunks = parseChunks(text), skipped = /SKIPPED-SEGMENTS=(\d+)/.exec(text)?.[1];
		const kept = skipped ? this.chunks.filter(c => c.start < chunks[0].start).slice(-skipped) : [];
		this.chunks = [...kept, ...chunks];
		this.skipUntil = /CAN-SKIP-UNTIL=([\d.]+)/.exec(text)?.[1];
		this.expires = began + 1000 * interval;
		this.isComplete = text.includes('#EXT-X-ENDLIST');
		this.hasDates = text.includes('#EXT-X-PROGRAM-DATE-TIME');
	}
}

let offsets = []; // the recent results of offsetOf

// offsetOf returns what converts the timestamps of a dated chunk to positions. first is its first timestamp. The result
// is exactly the same for all tracks and variants between two discontinuities.
function offsetOf(chunk, first) {
	const offset = chunk.start - first, known = offsets.find(o => Math.abs(o - offset) < maxDrift);
	if (known === undefined) offsets = [offset, ...offsets.slice(0, 20)];
	return known ?? offset;
}

const parseCueTime = time => time.split(':').reduce((sum, part) => 60 * sum + Number(part), 0);

// addCues adds the cues of a WebVTT chunk, as the edge writes them.
function addCues(track, text, offset) {
	for (const [, from, to, settings, lines] of text.matchAll(/^(\S+) --> (\S+) ?(.*)\n((?:.+\n)+)/gm)) {
		const [start, end] = [from, to].map(time => parseCueTime(time) + offset);
		addCue(track, { start, end, settings, text: lines.trimEnd() });
	}
}

// loadSubtitles loads the chosen subtitles until it is aborted. Their failure never disturbs playback.
async function loadSubtitles(signal) {
	let playlist, end;
	removeAllCues(); // those of another playlist may differ by milliseconds
	const loadNext = async ({ key, file }) => {
		if (playlist?.url !== resolve(file)) [playlist, end] = [new Playlist(resolve(file), 0), video.currentTime];
		const list = playlist, from = end, chunk = from < video.currentTime + ahead && await list.after(from, signal);
		if (!chunk) return pause(100);
		const text = chunk.isGap ? '' : await (await get(resolve(chunk.uri, list.url), signal, 0)).text();
		const first = list.hasDates && /LOCAL:([\d:.]+)/.exec(text)?.[1];
		addCues(textTrackOf(key), text, first ? offsetOf(chunk, parseCueTime(first)) : -(video.dataset.offset ?? 0));
		removeCues(textTrackOf(key), cue => cue.endTime < video.currentTime - behind);
		if (end === from) end = chunk.end;
	};
	video.addEventListener('seeking', () => { end = video.currentTime; }, { signal });
	while (!signal?.aborted) {
		await (tracks.subtitles?.file ? loadNext(tracks.subtitles) : pause(100)).catch(() => {
			playlist = null;
			return pause(2000);
		});
	}
}
