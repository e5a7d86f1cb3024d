// The time-shift window of a live stream: the seek bar, the Live button and the clip marks. Times are Unix seconds.

const rangesInterval = 5; // seconds between two requests for the recorded ranges
const recordingDelay = 20; // the most seconds until a frame is in those ranges
const catchUpDuration = 3600; // seconds in one playlist
const seekStep = 10; // seconds per arrow key
const maxReconnect = 60; // seconds of a gap that the replay counts as part of one broadcast

const past = {
	isOffered: 'timeshift' in video.dataset,
	at: undefined, // the position; undefined is live
	ranges: [], // as in timeshift.json
	isRecording: false,
	skew: 0, // of the edge's clock
	onSeek() {}, // the player replaces it

	get isActive() { return this.at !== undefined; },
	get now() { return Date.now() / 1000 + this.skew; },
	get start() { return this.ranges[0]?.start ?? this.now; },
	get position() { return this.at ?? this.now; },

	// end is when the recording ends. While the stream goes on, the ranges lag behind that.
	get end() { return this.isRecording && !state.is('waiting', 'stalled') ? this.now : this.ranges.at(-1)?.end ?? 0; },

	// lengthOf returns the seconds that are recorded between two times.
	lengthOf({ start, end }) {
		const endOf = range => range === this.ranges.at(-1) ? this.end : range.end;
		const overlapOf = range => Math.max(0, Math.min(end, endOf(range)) - Math.max(start, range.start));
		return this.ranges.reduce((sum, range) => sum + overlapOf(range), 0);
	},

	async refresh(signal) {
		const { now, ranges } = await (await get(withQuery('timeshift.json'), signal, 0)).json();
		this.skew = now - Date.now() / 1000;
		this.ranges = ranges;
		this.isRecording = ranges.at(-1)?.end > now - recordingDelay;
	},

	seek(at) {
		this.at = at < this.now - 1 ? at : undefined;
		this.onSeek();
		showTimeline();
	},

	// locate returns the range to play from the position, which it moves out of a gap. The range ends at the next gap
	// or change of codecs. The result is undefined if nothing later is recorded.
	async locate(signal) {
		for (; ; await pause(500)) {
			await this.refresh(signal);
			const found = this.ranges.find(r => r.end > this.at + 0.5);
			if (found) {
				const start = Math.max(this.at, found.start), isGrowing = found === this.ranges.at(-1) && this.isRecording;
				const end = Math.min(start + catchUpDuration, isGrowing ? Infinity : found.end);
				const range = await withOneCodec({ start, end }, signal);
				this.at = range.start;
				return range;
			}
			if (!this.isRecording || this.at > this.now) return undefined;
		}
	},
};

// withOneCodec ends a range before its first change of codecs, which a SourceBuffer cannot follow. If the range starts
// just before one, it then starts there.
async function withOneCodec({ start, end }, signal) {
	const margin = 0.05; // so that the playlist has no segment of the other side
	const { changes = [] } = await (await get(rangeURL('timeshift.json', { start, end }), signal, 0)).json();
	for (const at of changes) {
		if (at > start + 0.5) return { start, end: at - margin };
		if (at + margin < end) start = Math.max(start, at + margin);
	}
	return { start, end };
}

const rangeURL = (name, { start, end }) =>
	withQuery(`${name}?utc=${start.toFixed(3)}&duration=${(end - start).toFixed(3)}`);

// formatClock gives the local time, and the day if that is not obvious.
function formatClock(at, timeStyle = 'medium') {
	const date = new Date(1000 * at), time = date.toLocaleTimeString([], { timeStyle });
	if (past.now - at < 12 * 3600) return time;
	return date.toLocaleDateString([], { day: 'numeric', month: 'short' }) + ' ' + time;
}

const clip = { start: Infinity, end: 0 };
let isDragging = false;

function showTimeline() {
	const { start, now, ranges } = past, seek = $('seek');
	if (!isDragging) Object.assign(seek, { min: start, max: now, value: past.position });
	const shown = isDragging ? Number(seek.value) : past.position;
	$('time').textContent = formatClock(shown);
	seek.setAttribute('aria-valuetext', past.isActive || isDragging ? $('time').textContent : 'Live');
	$('live').setAttribute('aria-pressed', !past.isActive);
	for (const id of ['timeline', 'live', 'time', 'cut']) $(id).hidden = !ranges.length && !past.isActive;
	$('replay').hidden = !ranges.length || !state.is('waiting');
	if (!$('clip').hidden) $('download').lastChild.textContent = formatTime(Math.round(past.lengthOf(clip)));

	const percent = at => `${100 * Math.max(0, at - start) / (now - start)}%`;
	const stripe = (selector, range) => {
		const node = el(selector);
		Object.assign(node.style, { left: percent(range.start), width: percent(start + range.end - range.start) });
		return node;
	};
	const gaps = ranges.map((r, i) => ({ start: r.end, end: ranges[i + 1]?.start ?? now }));
	if (past.isRecording) gaps.pop();
	fill($('track'), gaps.map(gap => stripe('.gap', gap)), !$('clip').hidden && stripe('.marked', clip));
	const ticks = ranges.length ? [0, 0.25, 0.5, 0.75, 1] : [], style = now - start > 1800 ? 'short' : 'medium';
	fill($('ticks'), ticks.map(part => el('span', formatClock(start + part * (now - start), style))));
}

// markClip sets one mark or both, and keeps them in order.
function markClip(marks) {
	Object.assign(clip, marks);
	if (clip.end < clip.start + 1 && marks.end) clip.start = clip.end - 30;
	if (clip.end < clip.start + 1) clip.end = Math.min(clip.start + 30, past.now);
	clip.start = Math.max(Math.min(clip.start, clip.end - 1), past.start);
	$('from').lastChild.textContent = formatClock(clip.start);
	$('to').lastChild.textContent = formatClock(clip.end);
	$('outcome').textContent = '';
	$('download').href = rangeURL('clip.mp4', clip);
	showClip(true);
}

let isPreparing = false;

// downloadClip starts the download if the edge has the clip, and otherwise says why not.
async function downloadClip(event) {
	event.preventDefault();
	if (isPreparing) return;
	const { href } = $('download');
	isPreparing = true;
	$('outcome').textContent = 'Preparing the clip …';
	try {
		await probe(href);
		$('outcome').textContent = '';
		el('a', { href, download: '' }).click();
	} catch (err) {
		$('outcome').textContent = err.message;
	} finally {
		isPreparing = false;
	}
}

function showClip(isShown) {
	$('clip').hidden = !isShown;
	$('cut').setAttribute('aria-expanded', isShown);
	showTimeline();
}

// followWindow keeps the ranges up to date, unless the viewer may watch only the live stream. The player shows errors.
async function followWindow() {
	for (let err; !isDenial(err?.status); await pause(rangesInterval * 1000)) {
		if (!document.hidden) err = await past.refresh().then(showTimeline, err => err);
		// The playlist of a range that was still being recorded does not end with its broadcast.
		const isAtEnd = !past.isRecording && past.at > past.ranges.at(-1)?.end - 1;
		if (isAtEnd && !video.paused) past.seek(Infinity);
	}
}

if (past.isOffered) {
	if (video.dataset.start) past.at = video.dataset.start / 1000;
	$('seek').oninput = () => { isDragging = true; showTimeline(); };
	$('seek').onchange = () => { isDragging = false; past.seek(Number($('seek').value)); };
	$('live').onclick = () => past.seek(Infinity);
	$('replay').onclick = () =>
		past.seek(past.ranges.findLast((r, i, all) => !i || r.start - all[i - 1].end > maxReconnect).start);
	$('cut').onclick = () => {
		if ($('clip').hidden) markClip(clip.end ? {} : { end: Math.min(past.position, past.end) });
		else showClip(false);
	};
	$('download').onclick = downloadClip;
	$('from').onclick = () => markClip({ start: past.position });
	$('to').onclick = () => markClip({ end: past.position });
	Object.assign(shortcuts, { 'l': 'live', '[': 'from', ']': 'to' });
	onArrowKeys(direction => {
		const canSeek = past.isActive || direction < 0 && past.ranges.length;
		if (canSeek) past.seek(Math.max(past.start, past.position + direction * seekStep));
	});
	showTimeline();
	setInterval(showTimeline, 500);
	followWindow();
}
