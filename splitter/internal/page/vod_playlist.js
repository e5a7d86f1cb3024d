// This script plays an HLS playlist through Media Source Extensions, since not all browsers support HLS.

const ahead = 30, behind = 20; // seconds to buffer around the playback position
const audioNames = { 'mp4a.69': 'MPEG audio', 'mp4a.6B': 'MPEG audio', 'ac-3': 'AC-3', 'ec-3': 'E-AC-3' };

// get fetches a file, and retries for 30 s while the server is unavailable or busy.
async function get(name) {
	for (let tries = 0; ; tries++) {
		const response = await fetch(withQuery(name)).catch(() => null);
		if (response && response.ok) {
			showMessage('');
			return response;
		}
		const cause = response ? explain(response.status, await response.text()) : noResponse;
		if (response && ![429, 503, 504].includes(response.status) || tries === 30) throw new Error(cause);
		showMessage(cause + ' Trying again …');
		await pause(1000);
	}
}

// skipGap seeks over a small gap in the buffer, such as the one before a first frame whose PTS is not 0.
function skipGap() {
	const all = video.buffered, at = video.currentTime;
	for (let i = 0; i < all.length; i++) {
		if (all.start(i) > at && all.start(i) < at + 2 && bufferedEnd(at) <= all.end(i)) {
			video.currentTime = all.start(i) + 0.01;
			return;
		}
	}
}

async function play() {
	const Source = window.ManagedMediaSource || window.MediaSource;
	let { type, file } = video.dataset;
	const [audio, audioCodec] = type.match(/, ([^"]+)/) || [];
	if (Source && audio && !Source.isTypeSupported(type) && Source.isTypeSupported(type.replace(audio, ''))) {
		type = type.replace(audio, '');
		file = file.replace('.m3u8', '_video.m3u8');
		showMissingAudio(audioNames[audioCodec] || audioCodec);
	}
	if (!Source || !Source.isTypeSupported(type)) throw new Error('This browser cannot play ' + type + '.');
	const list = await (await get(file)).text(), segments = [];
	let duration = 0;
	for (const [, length, name] of list.matchAll(/#EXTINF:([\d.]+),\n(.+)/g)) {
		segments.push({ name, end: duration += Number(length) });
	}
	const source = new Source();
	video.disableRemotePlayback = true; // required by ManagedMediaSource on iOS
	video.autoplay = !video.paused; // setting src would undo an early click on the play button
	video.src = URL.createObjectURL(source);
	await once(source, 'sourceopen');
	source.duration = duration;
	const buffer = source.addSourceBuffer(type);
	const change = async what => {
		what();
		if (buffer.updating) await once(buffer, 'updateend');
	};
	const makeRoom = async () => { // the browser's byte quota may be less than ahead and behind need
		const at = video.currentTime;
		if (at > 2) await change(() => buffer.remove(0, at - 2));
		if (at + ahead < duration) await change(() => buffer.remove(at + ahead, duration));
	};
	const append = async name => {
		const data = await (await get(name)).arrayBuffer();
		for (;;) {
			try {
				return await change(() => buffer.appendBuffer(data));
			} catch (err) {
				if (err.name !== 'QuotaExceededError') throw err;
			}
			await makeRoom();
			await pause(200);
		}
	};
	await append(list.match(/URI="(.+?)"/)[1]);
	let next = 0;
	video.addEventListener('seeking', () => {
		const at = Math.min(video.currentTime, duration - 0.1), to = bufferedEnd(at);
		next = segments.findIndex(s => s.end > (to > at ? to + 0.1 : to)); // audio may end before its segment
		if (next < 0) next = segments.length;
	});
	video.addEventListener('waiting', skipGap);
	for (;;) {
		const at = video.currentTime, n = next;
		if (n === segments.length && source.readyState === 'open') source.endOfStream();
		if (n === segments.length || bufferedEnd(at) > at + ahead) {
			await pause(200);
			continue;
		}
		await append(segments[n].name);
		if (next === n) next++;
		if (video.currentTime > behind) await change(() => buffer.remove(0, video.currentTime - behind));
		if (video.readyState < 3) skipGap();
	}
}

play().catch(err => showMessage(err.message));
