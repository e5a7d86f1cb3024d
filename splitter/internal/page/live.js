// This script plays a stream over WebRTC if that carries all of it. Otherwise it plays live.mp4 through Media Source
// Extensions, or else an MP3 or Motion JPEG stream. The past plays as HLS, and so does a ladder unless the URL
// selects one rendition. Without Media Source Extensions, HLS replaces live.mp4.

const minLatency = 0.2; // target distance from the live edge, in seconds
const cueLatency = 1.2; // the same with subtitles, since teletext arrives up to a second after its video
const maxLatency = 2;   // the target grows to this on a bad connection
const hlsLatency = 3;   // enough to leave a rendition that fails, which the edge notices after 1 s
const backBuffer = 15;  // seconds of played media to keep
const idleTimeout = 45; // seconds without data; the edge itself closes after 40 without a source

const tracksInterval = 10; // seconds between two requests for the list of tracks

const stallTimeout = 2;   // seconds without a new frame, after which the stream is not called live
const connectTimeout = 6; // seconds from the WebRTC answer to the connection
const decodeTimeout = 8;  // seconds for which WebRTC may deliver video that is not decoded

// isInBackground reports whether the video cannot be seen.
const isInBackground = () => document.hidden && !document.pictureInPictureElement && !isOnAirPlay();

// A pause closes the connection, so that it takes no bandwidth and no viewer slot. Playback resumes at the live edge,
// or with time-shift where it stopped. In the past, a pause only stops the video element and turns its autoplay off.
let isPaused = false;
const isStopped = () => isPaused || !video.autoplay;
const resumed = new EventTarget();

const isWallTile = params.get('embed') === 'titled'; // it plays the smallest rendition of a ladder

// withChoice returns the URL of a file with the chosen audio. The first lang counts, so it overrides that of the page.
const withChoice = (name, ...more) => withQuery(addQuery(name,
	queryOf([['lang', tracks.ofType('audio').length > 1 && tracks.audio.key], ...more,
		['height', player.isLadder && isWallTile && 1]])));
const mp4URL = () => withChoice('live.mp4', ['cues', tracks.subtitles && 1]);
const whepURL = () => withChoice('whep', ['audio', 'original']); // a wall of AAC cameras must not start ffmpeg for each

const counters = { bytes: 0, connections: 0, jpegs: 0, transport: '' }; // for the statistics

class Player {
	constructor(video) {
		this.video = video;
		this.target = minLatency;
		this.knownTracks = [];
		this.advanced = 0; // when the last new frame was noticed
		this.isLadder = 'ladder' in video.dataset && !params.has('height');
		this.mayUseWebRTC = 'webrtc' in video.dataset && !!window.RTCPeerConnection && params.get('webrtc') !== '0';
		video.addEventListener('waiting', () => { if (this.began) this.target = Math.min(maxLatency, this.target * 1.3); });
		setInterval(() => { if (this.began || Date.now() - this.opened > 500) this.trackLiveEdge(); }, 200);
		setInterval(() => this.checkProgress(), 250);
		// The edge keeps the connection for a while after the encoder has left.
		setInterval(() => state.is('stalled') && this.checkEncoder(), 1000);
	}

	// run plays the stream for as long as the page is open. Next to Motion JPEG it plays only the audio, and stays quiet
	// about errors.
	run() {
		retry(() => this.playOrWait(), () => this.video.muted, err => this.isMJPEG || state.fail(err));
	}

	// playOrWait is like play, but waits if the stream lacks its encoder. It returns after a while even so, because a
	// fallback or an origin may have the stream by then.
	async playOrWait() {
		try {
			await this.playChoices();
		} catch (err) {
			if (err instanceof FatalError || err.name === 'AbortError' || !await this.checkEncoder()) throw err;
			for (let polls = 0; polls < 10; polls++) {
				await Promise.race([pause(1000 + 1000 * Math.random()), once(resumed, 'resume')]);
				if (!await this.checkEncoder()) return;
			}
		}
	}

	// playChoices is like play, but starts over whenever the viewer chooses something that the connection lacks.
	async playChoices() {
		for (;;) {
			if (!this.usesHLS) { // the menus may be those of the past
				quality.offer([]);
				tracks.offer(this.knownTracks);
			}
			if (this.isSwitching) this.target = minLatency;
			this.isSwitching = false;
			this.audioKey = tracks.audio?.key;
			this.hasCues = !!tracks.subtitles;
			const playing = this.usesHLS ? this.playHLS() : this.play();
			await playing.catch(err => { if (!this.isSwitching || isPaused) throw err; });
		}
	}

	get usesHLS() { return this.isLadder && !isWallTile || past.isActive || this.lacksMP4 || isOnAirPlay(); }

	// restart ends the connection, and opens another at once.
	restart() {
		this.isSwitching = true;
		this.abort?.abort();
		resumed.dispatchEvent(new Event('resume'));
	}

	// followSeek goes to the position of the past, or to the live edge.
	followSeek() {
		if (past.at >= this.range?.start && past.at < this.range.end) {
			this.hls.position = past.at;
			return;
		}
		this.video.autoplay = !past.isActive || !isStopped();
		if (this.video.autoplay) state.enter('connecting');
		isPaused = this.began = false;
		this.range = undefined;
		this.video.pause();
		this.restart();
	}

	// followChoice reconnects if the chosen tracks need that.
	followChoice() {
		if (this.usesHLS) return; // HLSPlayer follows by itself
		this.audioKey ??= tracks.all.find(t => t.default)?.key; // the connection is older than the list
		this.isSwitching ||= this.audioKey !== tracks.audio?.key || this.hasCues !== !!tracks.subtitles;
		if (this.isSwitching) this.abort?.abort();
	}

	// followTracks keeps the menus up to date while the stream plays.
	async followTracks() {
		await once(this.video, 'playing');
		for (;; await pause(tracksInterval * 1000)) {
			if (!document.hidden && state.is('live', 'past')) await this.fetchHints();
		}
	}

	// checkEncoder reports whether the stream waits for its encoder, and shows that. It costs the edge one request.
	async checkEncoder() {
		if (!('published' in this.video.dataset) || isPaused || past.isActive) return false;
		const { waiting } = await this.fetchHints();
		if (waiting && !isPaused && !past.isActive) {
			state.enter('waiting', counters.connections || 'wasPublished' in this.video.dataset ?
				'The stream has ended. It plays here if it starts again.' :
				'The stream has not started yet. It plays here as soon as it does.');
		}
		return waiting;
	}

	// connect opens live.mp4. While that takes long, it shows why.
	async connect(signal) {
		let isWaiting = true;
		const timer = setInterval(async () => {
			const { problem } = await this.fetchHints(signal);
			if (problem && isWaiting) state.explain(sentence(problem));
		}, 2000);
		try {
			const socket = await openWebSocket(signal);
			counters.transport = socket ? 'WebSocket' : 'HTTP';
			return socket || await openFetch(signal);
		} catch (err) {
			if (err instanceof FatalError) await this.fetchHints(signal);
			throw err;
		} finally {
			isWaiting = false;
			clearInterval(timer);
		}
	}

	// fetchHints returns what the server knows about the video, and starts to show it if it is Motion JPEG.
	async fetchHints(signal) {
		const hints = await fetch(withQuery('player.json'), { signal, cache: 'no-store' })
			.then(response => response.json()).catch(() => ({}));
		showConversionProblem(hints.no_audio);
		if (hints.tracks) this.knownTracks = hints.tracks;
		if (hints.tracks && !this.usesHLS) tracks.offer(hints.tracks);
		if (hints.ladder && !this.isLadder && !params.has('height')) {
			this.isLadder = true;
			if (!past.isActive && !isPaused) this.restart();
		}
		if (hints.mjpeg && !this.isMJPEG) {
			this.isMJPEG = this.video.hidden = true;
			$('frame').hidden = $('codec').hidden = false;
			retry(playMJPEG, () => true, err => state.fail(err));
		}
		return hints;
	}

	// describeAudio shows the station and title of an audio-only stream, or why its video is missing.
	async describeAudio(signal) {
		const hints = await this.fetchHints(signal);
		if (hints.mjpeg || signal.aborted) return;
		const isUnnamed = decodeURIComponent(location.pathname).endsWith(`/${document.title}/`);
		if (isUnnamed && hints.station) $('station').textContent = hints.station;
		showRadio(true);
		if (hints.no_video) $('title').textContent = 'Audio only: ' + hints.no_video + '.';
		else pollTitle(signal);
	}

	// play plays until the connection ends, and throws why. It starts with live.mp4, and changes to WebRTC when that is
	// ready.
	async play() {
		const abort = this.abort = new AbortController(), mp4Abort = new AbortController();
		abort.signal.addEventListener('abort', () => mp4Abort.abort());
		this.hasMP4 = false;
		const connections = counters.connections + 1, connecting = this.connect(mp4Abort.signal);
		const mp4 = connecting.then(chunks => this.playMP4(chunks, mp4Abort)).catch(err => err);
		const closeMP4 = () => { this.hasMP4 = false; mp4Abort.abort(); return mp4; };
		// Setting up a peer connection keeps the browser busy, and would delay the first frame.
		const settled = Promise.race([once(this.video, 'playing', abort.signal), mp4, pause(1000)]);
		const opening = this.mayUseWebRTC && !this.hasCues && Promise.all([probeWHEP(connecting), settled])
			.then(([probe]) => this.openWebRTC(probe, abort.signal, closeMP4));
		try {
			const session = await Promise.race([opening, mp4.then(() => !this.hasMP4 && opening)]);
			this.lacksMP4 = !session && hasOnlyNativeHLS && await mp4 === noMediaSource;
			if (this.lacksMP4) return; // playChoices goes on with HLS
			if (!session) throw await mp4;
			await closeMP4();
			counters.connections = connections;
			await this.playWebRTC(session, abort.signal);
		} finally {
			abort.abort();
		}
	}

	// playHLS is like play, for the past, a ladder or native HLS.
	async playHLS() {
		const abort = this.abort = new AbortController();
		try {
			await (past.isActive ? this.playPast(abort.signal) : this.playLiveHLS(abort.signal));
			abort.signal.throwIfAborted();
		} finally {
			abort.abort();
			this.hls = this.range = undefined;
		}
	}

	async playLiveHLS(signal) {
		const hls = await this.openHLS('index.m3u8', signal);
		const timer = setInterval(() => hls.load(signal, 0).catch(() => {}), tracksInterval * 1000);
		const ended = once(this.video, 'ended', signal).then(() => { throw new Error('The stream has ended.'); });
		await Promise.race([hls.play(signal, { latency: hlsLatency }), ended]).finally(() => clearInterval(timer));
	}

	// playPast plays one range, and seeks to the next at its end. Where the decoder fails, it steps ahead until it is
	// past the next keyframe.
	async playPast(signal) {
		const v = this.video, range = await past.locate(signal);
		if (!range) return past.seek(Infinity);
		const hls = await this.openHLS(rangeURL('index.m3u8', range), signal);
		once(v, 'loadedmetadata', signal).then(() => {
			this.range = range;
			v.addEventListener('timeupdate', () => { past.at = hls.position; }, { signal });
		});
		once(v, 'ended', signal).then(() => {
			this.range = undefined;
			past.seek(Math.max(hls.position, range.start + 1));
		});
		const playing = hls.play(signal, { at: range.start }).catch(err => { if (!v.error || err.status) throw err; });
		await Promise.race([playing, once(v, 'error', signal)]);
		if (signal.aborted) return;
		this.range = undefined;
		state.explain('Skipping what the browser cannot decode …');
		await pause(200);
		if (!signal.aborted) past.seek(past.at + 1);
	}

	// openHLS returns the player of a multivariant playlist, and prepares the page for it.
	async openHLS(uri, signal) {
		const hls = newHLSPlayer(resolve(uri), () => this.knownTracks, !past.isActive);
		if (!counters.connections) await this.fetchHints(signal); // for the labels of the tracks
		await hls.load(signal, 0);
		Object.assign(this, { hls, type: null, isMP3: false, began: true });
		counters.connections++;
		counters.transport = 'HLS';
		state.accept();
		$('problem').textContent = '';
		updateAudioButton(hls.hasAudio, hls.missingAudio);
		if (hls.hasVideo) showRadio(false);
		else if (past.isActive) showRadio(true); // the title is that of the present
		else this.describeAudio(signal);
		once(this.video, 'loadstart', signal).then(() => this.video.autoplay && this.start());
		return hls;
	}

	// openWebRTC returns a session that is ready to be shown, or null. The session ends with the signal.
	async openWebRTC(probe, signal, closeMP4) {
		if (signal.aborted || probe?.status !== 204) return null;
		const session = new WebRTCSession(probe);
		signal.addEventListener('abort', session.close);
		try {
			rejectWarning(probe);
			for (const kind of ['video', 'audio']) session.peer.addTransceiver(kind, { direction: 'recvonly' });
			rejectWarning(await session.connect(whepURL()).catch(async err => {
				if (!this.hasMP4 || !err.body?.startsWith('Too Many Sessions')) throw err;
				await closeMP4(); // it has taken the user's last slot
				await pause(200);
				this.mayUseWebRTC = false; // until this has worked
				return session.connect(whepURL());
			}));
			await awaitConnection(session);
			session.endWhenGone(() => Date.now() - this.advanced > 1000);
			await this.awaitFrames(session);
			this.mayUseWebRTC = true;
			counters.withoutWebRTC = '';
			return session;
		} catch (err) {
			if (!signal.aborted) counters.withoutWebRTC = err.message.replace(/\.$/, '');
			session.close();
			return null;
		}
	}

	// awaitFrames waits until a session decodes. If live.mp4 is playing, it also waits for the end of the cached GOP,
	// which arrives faster than any live video, and would repeat frames.
	async awaitFrames(session) {
		const maxFrameRate = 65, maxSamples = 15;
		let samples = 0, liveSamples = 0;
		for await (const { frameRate } of this.sampleWebRTC(session, () => this.hasMP4 ? 200 : 20)) {
			if (!frameRate) continue;
			liveSamples = frameRate < maxFrameRate ? liveSamples + 1 : 0;
			if (!this.hasMP4 || liveSamples === 2 || ++samples > maxSamples) return;
		}
		throw new Error('its connection was lost');
	}

	// sampleWebRTC yields the progress of a session until it ends. It throws if video arrives, but is not decoded.
	async* sampleWebRTC(session, interval) {
		let last = await session.progress(), undecoded = 0;
		for (await pause(interval()); !session.isClosed; await pause(interval())) {
			const now = await session.progress(), seconds = (now.at - last.at) / 1000;
			if (now.frames > last.frames) undecoded = 0;
			else if (now.track.bytesReceived > last.track.bytesReceived) undecoded += Math.min(seconds, 1);
			if (undecoded > decodeTimeout) {
				this.mayUseWebRTC = false;
				throw new Error(counters.withoutWebRTC = 'The browser cannot decode the video over WebRTC');
			}
			yield { ...now, last, frameRate: (now.frames - last.frames) / seconds };
			last = now;
		}
	}

	// playWebRTC shows a session until it ends, and throws why. It keeps a session whose source has stopped, because a
	// new one would show the cached GOP again.
	async playWebRTC(session, signal) {
		const types = session.types(), bytesBefore = counters.bytes;
		this.type = null;
		this.isMP3 = false;
		this.began = true;
		this.announced = types.join();
		counters.transport = 'WebRTC';
		state.accept();
		$('problem').textContent = '';
		updateAudioButton(/audio/.test(this.announced));
		if (/video/.test(this.announced)) showRadio(false);
		else this.describeAudio(signal);
		setSources();
		this.video.srcObject = new MediaStream(session.receivers().map(r => r.track));
		this.start();
		try {
			for await (const { frames, bytes, track, last } of this.sampleWebRTC(session, () => 500)) {
				this.webRTCFrames = frames;
				counters.bytes = bytesBefore + bytes;
				const delay = (track.jitterBufferDelay - last.track.jitterBufferDelay) /
					(track.jitterBufferEmittedCount - last.track.jitterBufferEmittedCount);
				if (delay >= 0) $('latency').textContent = delay.toFixed(2) + ' s';
			}
		} finally {
			this.video.srcObject = null;
		}
		signal.throwIfAborted();
		throw new Error('The stream has ended.');
	}

	// playMP4 plays live.mp4 until it ends or is aborted, and throws why.
	async playMP4(chunks, abort) {
		try {
			const [type, unheard] = (await chunks.next()).value.split('; unheard=');
			this.announced = type;
			counters.connections++;
			updateAudioButton(/mp4a|opus|flac/i.test(type), unheard);
			if (unheard) this.fetchHints(abort.signal);
			if (/mp4a\.6/.test(type)) {
				abort.abort();
				return await this.playMP3();
			}
			if (/flac/i.test(type)) this.fetchHints(abort.signal).then(({ audio }) => {
				if (audio && this.announced === type) this.announced = type.replace(/flac/i, audio);
			});
			if (/^audio/.test(type)) this.describeAudio(abort.signal);
			else showRadio(false);
			const buffer = await this.open(type);
			this.hasMP4 = !abort.signal.aborted;
			if (this.hasMP4 && !this.isMJPEG) state.accept();
			const readCues = this.hasCues && cueReader();
			for await (const chunk of chunks) {
				counters.bytes += chunk.byteLength;
				this.resetIdleTimer();
				if (readCues) readCues(chunk);
				await this.append(buffer, chunk);
			}
		} finally {
			clearTimeout(this.idleTimer);
			abort.abort();
		}
		throw new Error('The stream has ended.');
	}

	// progress returns a number that changes with each new frame, or as audio plays.
	progress() {
		const v = this.video;
		if (this.isMJPEG) return counters.jpegs;
		if (v.srcObject) return this.webRTCFrames;
		const countsFrames = v.videoWidth && !(this.hls instanceof NativePlayer);
		return countsFrames ? v.getVideoPlaybackQuality().totalVideoFrames : v.currentTime;
	}

	// checkProgress takes the label "live" from a stream that stands still, and gives it back.
	checkProgress() {
		const progress = this.progress();
		if (state.is('ready') && isStopped()) state.enter('paused');
		if (progress !== this.lastProgress) {
			const hasAdvanced = progress > this.lastProgress; // a new source counts from 0
			if (state.is('stalled') || (hasAdvanced && state.is('waiting', 'ready'))) showLive();
			this.lastProgress = progress;
			this.advanced = Date.now();
		} else if (state.is('live') && Date.now() - this.advanced > stallTimeout * 1000) {
			state.enter('stalled');
		}
	}

	// start starts the video element. If the browser demands a click for that, the page shows its play button.
	start() {
		this.video.play().catch(err => { if (err.name === 'NotAllowedError') playback.pause(); });
	}

	// resetIdleTimer restarts the timer that reconnects when no data arrives, since a connection can die silently.
	resetIdleTimer() {
		clearTimeout(this.idleTimer);
		this.idleTimer = setTimeout(() => this.abort.abort(), idleTimeout * 1000);
	}

	// playMP3 plays an MP3 stream from its own URL, because most browsers do not accept MP3 in MP4.
	async playMP3() {
		this.type = null;
		this.isMP3 = true;
		state.accept();
		this.describeAudio(this.abort.signal);
		const v = this.video, over = [once(v, 'error'), once(v, 'ended'), once(this.abort.signal, 'abort')];
		v.src = withChoice(location.pathname.replace(/\/$/, '.mp3'));
		this.start();
		await Promise.race(over);
		setSources();
		throw new Error('The station has ended.');
	}

	// open returns an empty SourceBuffer for a MIME type. It reuses the last one if the type is the same, which keeps
	// the last frame on screen.
	async open(type) {
		this.began = this.isMP3 = false;
		this.opened = Date.now();
		// Safari knows only "Opus" and "fLaC", and older versions of Chrome and Firefox only the lower case.
		if (!canPlay(type)) type = type.replace(/Opus|fLaC/, name => name.toLowerCase());
		if (this.type === type && this.source.readyState === 'open' && !this.video.error) {
			await changeBuffer(this.buffer, () => this.buffer.abort());
			await changeBuffer(this.buffer, () => this.buffer.remove(0, Infinity));
			return this.buffer;
		}
		if (MediaSourceClass && !canPlay(type)) throw new FatalError(unsupported(type));
		this.source = await openMediaSource(withQuery('index.m3u8'));
		this.type = type;
		return this.buffer = this.source.addSourceBuffer(type);
	}

	// playedUntil returns the time up to which a buffer has been played. Until playback has begun, the position of the
	// video element is that of the last connection, whose timestamps may be unrelated.
	playedUntil({ buffered }) {
		return this.began && buffered.length ? Math.min(this.video.currentTime, buffered.end(buffered.length - 1)) : 0;
	}

	async append(buffer, chunk) {
		if (this.video.error) throw new Error('The browser could not decode the stream.');
		try {
			await changeBuffer(buffer, () => buffer.appendBuffer(chunk));
		} catch (err) {
			if (err.name !== 'QuotaExceededError') throw err;
			await changeBuffer(buffer, () => buffer.remove(0, Math.max(0.1, this.playedUntil(buffer) - 1)));
			await changeBuffer(buffer, () => buffer.appendBuffer(chunk));
		}
		const old = this.playedUntil(buffer) - backBuffer;
		if (buffer.buffered.length && buffer.buffered.start(0) < old - backBuffer) {
			await changeBuffer(buffer, () => buffer.remove(0, old));
		}
		if (!this.began) { // the cached GOP arrives at once: start at its end
			clearTimeout(this.soon);
			this.soon = setTimeout(() => this.trackLiveEdge(), 20);
		}
	}

	// trackLiveEdge keeps playback near the live edge by adjusting the rate, or by seeking if it is far off.
	trackLiveEdge() {
		const v = this.video, ranges = v.buffered;
		if (this.hls) $('latency').textContent = this.hls.latency?.toFixed(2).concat(' s') ?? '';
		if (!this.type || this.usesHLS || isPaused) return; // it is not live.mp4 that plays
		if (!ranges.length || state.isFinal || (v.paused && this.began)) return;
		const start = ranges.start(ranges.length - 1), end = ranges.end(ranges.length - 1);
		const behind = end - v.currentTime, least = this.hasCues ? cueLatency : minLatency;
		this.target = Math.max(this.target, least);
		if (!this.began || v.currentTime < start || behind < -0.1 || behind > this.target + 1) {
			v.currentTime = Math.max(start, end - this.target);
			if (!this.began) this.start();
			this.began = true;
		} else {
			const late = behind - this.target; // a large rate change is audible
			const isEarly = behind < this.target * (this.hasCues ? 0.8 : 1 / 3);
			v.playbackRate = late > 0.15 ? 1 + Math.min(late, v.muted ? 1 : 0.1) : isEarly ? 0.95 : 1;
			this.target = isRadio() ? maxLatency : Math.max(least, this.target * 0.998); // stations send in bursts
		}
		$('latency').textContent = Math.max(0, behind).toFixed(2) + ' s';
	}
}

// probeWHEP returns the response to a GET of the endpoint, or null. A source that is slow to start must not hold one of
// the browser's six connections, so a second request waits until live.mp4 has found the stream.
async function probeWHEP(connecting) {
	const ask = timeout =>
		fetch(whepURL(), { signal: AbortSignal.timeout?.(timeout), cache: 'no-store' }).catch(() => null);
	const isUp = connecting.then(() => true, err => err instanceof FatalError);
	return await ask(1500) || (await isUp ? ask(10000) : null);
}

// rejectWarning throws if a response of the WHEP endpoint says that WebRTC leaves out a part of the stream.
function rejectWarning(response) {
	if (response.headers.has('Weir-Warning')) throw new Error(response.headers.get('Weir-Warning'));
}

// awaitConnection waits until an answered session is connected, and otherwise throws the likely cause.
async function awaitConnection(session) {
	const addresses = [...session.peer.remoteDescription.sdp.matchAll(/^a=candidate:(?:\S+ ){4}(\S+)/gm)];
	const isLoopback = /Firefox/.test(navigator.userAgent) && addresses.every(([, a]) => /^127\.|^::1$/.test(a));
	const cause = isLoopback ? 'Firefox does not connect to a loopback address such as 127.0.0.1; use -webrtc :8189' :
		'it has not connected; its port may be unreachable';
	counters.withoutWebRTC = isLoopback && cause;
	if (!await Promise.race([session.connected, session.ended, pause(connectTimeout * 1000)])) throw new Error(cause);
}

// retry calls play again and again. It backs off far only from a busy server, so that a stream is shown soon after its
// return. It waits for the viewer during a pause and after a FatalError, and while the page is hidden if mayPause
// allows that.
async function retry(play, mayPause, report) {
	for (let wait = 250; ; wait = Math.min(wait * 2, 1200)) {
		let delay;
		if (isPaused) await once(resumed, 'resume');
		if (isInBackground() && mayPause()) await once(document, 'visibilitychange');
		const began = Date.now();
		try {
			await play();
			wait = 250;
		} catch (err) {
			if (err instanceof FatalError) {
				report(err);
				await once(resumed, 'resume');
				continue;
			}
			if (err.name !== 'AbortError' && !isPaused) report(err);
			delay = err.delay;
		}
		if (Date.now() - began > 10000) wait = 250;
		await Promise.race([pause(delay || wait * (0.5 + Math.random())), isPaused || once(resumed, 'resume')]);
	}
}

// playMJPEG shows live.mjpeg until it ends, is paused or the page is hidden. An img element could load it directly, but
// would not report its end.
async function playMJPEG() {
	const abort = new AbortController();
	const response = await request(withQuery('live.mjpeg'), { signal: abort.signal }).catch(err => {
		if (err.status === 415) location.reload(); // the camera has another codec now
		throw err;
	});
	state.accept();
	let idleTimer, isDecoding = false;
	try {
		for await (const jpeg of multipartBodies(response.body.getReader())) {
			if (document.hidden || isPaused) return;
			counters.bytes += jpeg.length;
			counters.jpegs++;
			clearTimeout(idleTimer);
			idleTimer = setTimeout(() => abort.abort(), idleTimeout * 1000);
			if (isDecoding) continue;
			isDecoding = true;
			showFrame(jpeg).then(() => { isDecoding = false; });
		}
	} finally {
		clearTimeout(idleTimer);
		abort.abort();
	}
	throw new Error('The stream has ended.');
}

// showFrame replaces the image once a JPEG has been decoded, so that it does not flicker.
async function showFrame(jpeg) {
	const src = URL.createObjectURL(new Blob([jpeg], { type: 'image/jpeg' }));
	const image = Object.assign(new Image(), { id: 'frame', alt: '', src });
	await image.decode().then(() => { $('frame').replaceWith(image); showLive(); }, () => {});
	URL.revokeObjectURL(src);
}

// multipartBodies yields the parts of a multipart response. The last header of each must be its Content-Length.
async function* multipartBodies(reader) {
	let data = new Uint8Array(0);
	for (;;) {
		const header = /Content-Length: (\d+)\r\n\r\n/.exec(String.fromCharCode(...data.subarray(0, 200)));
		const start = header && header.index + header[0].length, end = header && start + Number(header[1]);
		if (header && end <= data.length) {
			yield data.subarray(start, end);
			data = data.subarray(end);
			continue;
		}
		const { value, done } = await reader.read();
		if (done) return;
		const joined = new Uint8Array(data.length + value.length);
		joined.set(data);
		joined.set(value, data.length);
		data = joined;
	}
}

// openWebSocket opens the stream as a WebSocket, because browsers allow only six HTTP connections per host. The result
// yields the MIME type and then the data. It is null if the handshake fails, as it does through some proxies. Messages
// in JSON carry a refusal, or the problem of a track.
async function openWebSocket(signal) {
	const ws = new WebSocket(new URL(mp4URL(), location).href.replace(/^http/, 'ws'), 'weir-player');
	ws.binaryType = 'arraybuffer';
	const queue = [];
	let open = true, refusal, wake = () => {};
	$('problem').textContent = '';
	ws.onmessage = ({ data }) => {
		if (data[0] === '{') {
			const { status, text, retry_after: retryAfter } = JSON.parse(data);
			if (status) refusal = responseError(status, text, retryAfter);
			else $('problem').textContent = text && sentence(text);
		} else queue.push(data);
		wake();
	};
	ws.onclose = () => { open = false; wake(); };
	signal.addEventListener('abort', () => { ws.close(); ws.onclose(); }); // a dead socket is slow to close
	const more = async () => {
		while (open && !refusal && !queue.length) await new Promise(done => { wake = done; });
		return queue.length > 0;
	};
	if (!await more()) {
		if (refusal) throw refusal;
		return null;
	}
	return (async function* () {
		const type = queue.shift();
		yield type;
		while (await more()) {
			if (queue.length > 500) return; // the browser cannot keep up: reconnect at the live edge
			const chunk = queue.shift();
			if (typeof chunk !== 'string') yield chunk;
			else if (chunk !== type) return; // the codec has changed
		}
	})();
}

// openFetch is like openWebSocket, over a plain HTTP response.
async function openFetch(signal) {
	const response = await request(mp4URL(), { signal });
	return (async function* () {
		yield response.headers.get('Content-Type');
		const from = response.body.getReader();
		for (let chunk; !(chunk = await from.read()).done;) yield chunk.value;
	})();
}

// updateAudioButton shows the audio controls if the stream has audio, and names the codec that was left out.
function updateAudioButton(hasAudio, unheard) {
	$('volume').hidden = $('sound').hidden = !unheard && !hasAudio;
	$('sound').disabled = false;
	showMissingAudio(unheard?.replace(/"/g, ''), hasAudio);
	updateControls();
}

// showLive notes that the video advances. Without a connection, that is only what was left in the buffer.
function showLive() {
	if (state.isOpen && !isStopped()) state.enter(past.isActive ? 'past' : 'live');
}

// pollTitle shows the now-playing title of an audio stream.
async function pollTitle(signal) {
	for (; !signal.aborted; await pause(5000)) {
		const response = await fetch(withQuery('title.txt'), { signal, cache: 'no-store' }).catch(() => null);
		if (response && response.ok) $('title').textContent = await response.text().catch(() => '');
	}
}

const player = new Player(video);
const bitrate = meter(), jpegRate = meter();

// A station starts muted, as browsers demand, so to the listener it does not play yet.
playback.isPlaying = () => {
	const isSilentRadio = isRadio() && video.muted, isHeld = video.paused && player.began;
	return !(isStopped() || state.isFinal || isSilentRadio || isHeld);
};
playback.pause = () => {
	if (past.isActive) video.autoplay = false;
	else {
		const isHeld = past.isRecording && state.is('live');
		const at = video.currentTime, latency = bufferedEnd(at) - at;
		if (isHeld) past.at = player.hls?.position > past.start ? player.hls.position : past.now - latency;
		isPaused = true;
		player.abort?.abort();
	}
	video.pause();
	state.enter('paused');
};
playback.play = () => {
	if (isRadio()) video.muted = false;
	if (isStopped()) state.enter(player.hls && !isPaused ? 'ready' : 'connecting'); // the past stays connected
	isPaused = false;
	video.autoplay = true;
	player.began &&= !!player.hls;
	resumed.dispatchEvent(new Event('resume'));
	video.play().catch(() => {}); // within the click, for iOS
	if (past.isActive && !player.hls) video.pause(); // what is left of the live buffer would play twice
};
playback.statistics = () => ({
	'Codecs': [player.isMJPEG && 'Motion JPEG', codecsOf(player.hls?.types ?? player.announced)]
		.filter(Boolean).join(', '),
	...player.isMJPEG && { 'Frame rate': jpegRate(counters.jpegs).toFixed(0) + ' fps' },
	'Bitrate': !player.isMP3 && formatBitrate(8 * bitrate(player.hls?.bytes ?? counters.bytes)),
	'Latency': $('latency').textContent,
	'Transport': player.isMP3 || player.isMJPEG ? 'HTTP' : counters.transport,
	'No WebRTC': counters.withoutWebRTC && sentence(counters.withoutWebRTC),
	'Connections': String(counters.connections),
});
playback.files.MP4 = 'live.mp4';
if (video.dataset.rtsp) playback.files.RTSP = `rtsp://${location.hostname}${video.dataset.rtsp}`;

if ($('poster').dataset.src) {
	fill($('poster'), el('img', { alt: '', src: withQuery($('poster').dataset.src) })).hidden = false;
}
$('latency').hidden = !params.has('latency');
video.addEventListener('playing', () => {
	player.advanced = Date.now();
	if (!player.isMJPEG && !video.paused) showLive(); // playback.play may have paused it again
});
video.addEventListener('play', () => { // by a media key, for example
	if ((isStopped() || state.isFinal) && !video.paused) playback.play();
});
video.addEventListener('click', () => {
	if (past.isActive) togglePlayback();
	else if (!isPaused) playback.play(); // jumps to the live edge
});
video.addEventListener(airPlayEvent, () => isPaused || player.restart());
// Disconnect while the page is hidden and muted.
for (const event of ['visibilitychange', 'leavepictureinpicture']) {
	document.addEventListener(event, async () => {
		await pause(5000);
		if (isInBackground() && video.muted) player.abort?.abort();
	}, true);
}
updateControls();
tracks.onChange = () => player.followChoice();
past.onSeek = () => player.followSeek();
player.followTracks();
player.run();
