'use strict';

// Browsers need not know playlists: this plays the segments that one lists.
const video = document.querySelector('video');
const message = document.getElementById('message');
const query = location.search; // the page's own may have a token
const ahead = 30, behind = 20; // seconds that are kept around the place that is shown

const once = (target, event) => new Promise(done => target.addEventListener(event, done, { once: true }));
const pause = ms => new Promise(done => setTimeout(done, ms));

// get waits for a server that is away for a while: the film goes on where it stands.
async function get(name) {
	for (let tries = 0; ; tries++) {
		const answer = await fetch(name + query).catch(() => null);
		if (answer && answer.ok) {
			message.textContent = '';
			return answer;
		}
		const away = !answer || answer.status === 503 || answer.status === 504;
		if (!away || tries === 30) throw new Error(answer ? await answer.text() : 'The server does not answer.');
		message.textContent = 'The server does not answer. The film goes on when it does.';
		await pause(1000);
	}
}

// ends is until when there is something to show without a hole from a place on. A player steps over a small one.
function ends(at) {
	const all = video.buffered;
	for (let i = 0; i < all.length; i++) {
		if (all.start(i) <= at + 0.5 && all.end(i) > at) return all.end(i);
	}
	return at;
}

// step goes over a hole: the first picture need not be shown at 0.
function step() {
	const all = video.buffered, at = video.currentTime;
	for (let i = 0; i < all.length; i++) {
		if (all.start(i) > at && all.start(i) < at + 2 && ends(at) <= all.end(i)) return void (video.currentTime = all.start(i) + 0.01);
	}
}

async function play() {
	const type = video.dataset.type, Source = window.ManagedMediaSource || window.MediaSource;
	if (!Source || !Source.isTypeSupported(type)) throw new Error('This browser cannot play the film: it is ' + type + '.');
	const list = await (await get(video.dataset.file)).text(), segments = [];
	let lasts = 0;
	for (const [, length, name] of list.matchAll(/#EXTINF:([\d.]+),\n(.+)/g)) {
		segments.push({ name, end: lasts += Number(length) });
	}
	const source = new Source();
	video.disableRemotePlayback = true; // else iPhones do not open it
	video.src = URL.createObjectURL(source);
	await once(source, 'sourceopen');
	source.duration = lasts;
	const buffer = source.addSourceBuffer(type);
	const change = async what => {
		what();
		if (buffer.updating) await once(buffer, 'updateend');
	};
	const makeRoom = async () => { // browsers take so many bytes only, which may last for less than the seconds above
		const at = video.currentTime;
		if (at > 2) await change(() => buffer.remove(0, at - 2));
		if (at + ahead < lasts) await change(() => buffer.remove(at + ahead, lasts));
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
		const at = Math.min(video.currentTime, lasts - 0.1), to = ends(at);
		next = segments.findIndex(s => s.end > (to > at ? to + 0.1 : to)); // sound may end a little earlier than its segment
		if (next < 0) next = segments.length;
	});
	video.addEventListener('waiting', step);
	for (;;) {
		const at = video.currentTime, n = next;
		if (n === segments.length && source.readyState === 'open') source.endOfStream();
		if (n === segments.length || ends(at) > at + ahead) {
			await pause(200);
			continue;
		}
		await append(segments[n].name);
		if (next === n) next++;
		if (video.currentTime > behind) await change(() => buffer.remove(0, video.currentTime - behind));
		if (video.readyState < 3) step();
	}
}

play().catch(err => { message.textContent = err.message; });
