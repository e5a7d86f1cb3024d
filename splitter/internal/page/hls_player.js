// Plays a multivariant playlist through Media Source Extensions, since not all browsers support HLS.

const MediaSourceClass = window.ManagedMediaSource || window.MediaSource;
const playlistType = 'application/vnd.apple.mpegurl';

const isPackedMP3 = codec => /^mp4a\.40\.3[234]$/.test(codec);
const mimeOf = (kind, ...codecs) => isPackedMP3(codecs[0]) ? 'audio/mpeg' : `${kind}/mp4; codecs="${codecs.join()}"`;
const canPlay = mime => MediaSourceClass ? MediaSourceClass.isTypeSupported(mime) : !!video.canPlayType(mime);

const noMediaSource = new FatalError('This browser cannot play streams. Another may, or a player such as VLC.');

// setSources replaces what the video element plays with the first of some sources that it supports.
function setSources(...sources) {
	video.removeAttribute('src');
	fill(video, sources.map(attributes => el('source', attributes))).load();
}

// openMediaSource gives the video element a new MediaSource. AirPlay cannot send that, and takes the playlist instead.
// Without such an alternative, iOS would not open a ManagedMediaSource.
async function openMediaSource(playlist) {
	if (!MediaSourceClass) throw noMediaSource;
	const source = new MediaSourceClass(), src = URL.createObjectURL(source);
	setSources({ src, type: 'video/mp4' }, { src: playlist, type: playlistType });
	await once(source, 'sourceopen');
	URL.revokeObjectURL(src);
	return source;
}

// unsupported explains why the browser cannot play a MIME type, and what to do instead.
function unsupported(type) {
	if (/hvc1|hev1/.test(type)) return 'This browser cannot play H.265. ' +
		'Safari can, Chrome and Edge can with the right graphics hardware. ' +
		'Or set the camera to H.264, or watch over RTSP in a player such as VLC.';
	return 'This browser cannot play ' + type + '. Another browser may, or a player such as VLC over RTSP.';
}

// changeBuffer runs one SourceBuffer operation and waits for it to finish.
async function changeBuffer(buffer, what) {
	what();
	if (buffer.updating) await once(buffer, 'updateend');
}

// parseVariant describes a variant as this browser can play it: without its muxed audio, if it lacks that codec.
function parseVariant([, line, uri]) {
	const a = attributesOf(line), codecs = a.CODECS.split(','), height = Number(a.RESOLUTION?.split('x')[1] ?? 0);
	const peak = Number(a.BANDWIDTH), average = Number(a['AVERAGE-BANDWIDTH'] ?? peak);
	const variant = { uri, height, peak, average, group: a.AUDIO };
	if (!height) return { ...variant, mime: mimeOf('audio', codecs[0]), audio: codecs[0] };
	const muxed = mimeOf('video', ...codecs);
	const alone = { ...variant, mime: mimeOf('video', codecs[0]), audio: codecs[1] };
	if (a.AUDIO || !codecs[1]) return alone;
	if (canPlay(muxed)) return { ...alone, mime: muxed, isMuxed: true };
	return { ...alone, uri: uri.replace(/_audiovideo|(?=\.m3u8)/, '_video') };
}

// parseTrack returns a rendition as a page.Track. The name of its playlist has its key.
function parseTrack([, line], variants) {
	const a = attributesOf(line), type = a.TYPE === 'AUDIO' ? 'audio' : 'text';
	const key = /_((?:audio|text)[a-z\d-]*)[_.]/.exec(a.URI)?.[1] ?? (/-aac_/.test(a.URI) ? 'audio-aac' : type);
	const role = Object.keys(roleNames).find(name => key.includes(name));
	const codec = type === 'audio' && variants.find(v => v.group === a['GROUP-ID']).audio;
	const label = a.LANGUAGE ? undefined : a.NAME, mime = codec && mimeOf(type, codec);
	return { type, key, role, label, codec, mime, language: a.LANGUAGE, default: !!a.DEFAULT, file: a.URI };
}

const isDerived = track => /-aac\b/.test(track.key);

class HLSPlayer {
	playlists = new Map(); // by URI
	streams = [];

	// known returns the page.Tracks from the edge, which say more than the playlist does.
	constructor(url, known, isLive) { Object.assign(this, { url, known, isLive }); }

	get bytes() { return this.streams.reduce((sum, s) => sum + s.bytes, 0); }
	get types() { return this.streams.map(s => s.mime).join(); }
	get origin() { return 0; } // the position at the video element's time 0
	get position() { return this.origin + video.currentTime; }
	set position(at) { video.currentTime = at - this.origin; }

	playlistOf(uri, fields) {
		if (!this.playlists.has(uri)) this.playlists.set(uri, new Playlist(resolve(uri, this.url)));
		return Object.assign(this.playlists.get(uri), fields);
	}

	// load reads the multivariant playlist, and fills the menus. It keeps the variants that are no longer listed, since
	// they may return. It throws if the browser can play none.
	async load(signal, retries) {
		let text = await (await get(this.url, signal, retries)).text();
		// Unlike hls.js, this player switches well between unaligned variants with low latency.
		if (this.isLive) text = text.replaceAll('weir_plain_', 'weir_low_');
		const listed = [...text.matchAll(/^#EXT-X-STREAM-INF:(.*)\n(.+)/gm)].map(parseVariant);
		if (!listed.length) listed.push({ uri: this.url, mime: video.dataset.type }); // it is a media playlist
		const renditions = [...text.matchAll(/^#EXT-X-MEDIA:(.*URI=.*)/gm)].map(match => parseTrack(match, listed))
			.filter(t => !isDerived(t) || !this.unconverted);
		const isFirst = t => t === renditions.find(o => o.file === t.file); // groups of other codecs repeat a track
		this.offerTracks(renditions.filter(t => isFirst(t) && (!t.mime || canPlay(t.mime))));
		let playable = listed.filter(v => canPlay(v.mime));
		for (const isNeeded of [v => v.height, v => v.isMuxed]) { // a SourceBuffer cannot gain or lose a track
			if (playable.some(isNeeded)) playable = playable.filter(isNeeded);
		}
		if (!playable.length) throw new FatalError(unsupported(listed[0].mime));
		this.variants = [...new Set([...this.variants ?? [], ...playable.map(v => this.playlistOf(v.uri, v))])];
		this.hasVideo = /^video/.test(playable[0].mime);
		this.hasAudio = !this.hasVideo || playable[0].isMuxed || !!tracks.audio?.file;
		this.missingAudio = this.hasAudio ?
			missingAudioOf(renditions.filter(t => t.codec), codec => canPlay(mimeOf('audio', codec))) :
			audioNames[listed[0].audio] ?? listed[0].audio;
		quality.offer(this.hasVideo || !tracks.audio?.file ? this.variants : []);
	}

	// offerTracks prefers an original to its derived track, except for packed MPEG audio, which may be MP2.
	offerTracks(renditions) {
		const originalKey = t => t.key.replace(/-aac\b/, '');
		const hasOriginal = t => renditions.some(o => o.key === originalKey(t) && !isPackedMP3(o.codec));
		const hasDerived = t => renditions.some(o => isDerived(o) && originalKey(o) === t.key && !hasOriginal(o));
		const all = renditions.filter(t => isDerived(t) ? !hasOriginal(t) : !hasDerived(t))
			.map(t => ({ ...t, ...this.known().find(k => k.key === t.key), file: t.file }));
		const audio = all.filter(t => t.type === 'audio'), language = params.get('lang');
		const requested = audio.find(t => t.key === language) ?? inLanguage(audio, language);
		if (requested) for (const track of audio) track.default = track === requested;
		const muxed = this.known().filter(t => t.type === 'audio' && t.default); // its language selects the subtitles
		tracks.offer(audio.length ? all : [...muxed, ...all]);
	}

	// play plays from a position until it is aborted, or throws why it cannot. The default is the live edge, less a
	// latency, or without a latency the current position. If the edge stops converting the audio, it goes on without
	// that.
	async play(signal, { at, latency }) {
		try {
			await this.playStreams(signal, at, latency);
		} catch (err) {
			if (!err.unconverted) throw err;
			this.unconverted = true;
			showConversionProblem(err.unconverted);
			await this.load(signal);
			await this.playStreams(signal, this.isLive ? undefined : this.position, latency);
		}
	}

	async playStreams(signal, at, latency) {
		const audio = () => this.playlistOf(tracks.audio.file, { mime: tracks.audio.mime });
		const variant = () => quality.wanted();
		const choices = [quality.variants.length && variant, tracks.audio?.file && audio].filter(Boolean);
		const first = choices[0]();
		await first.load(signal);
		at ??= latency ? first.end - latency : this.position;
		const source = await this.attach(at);
		if (first.hasDates) {
			source.duration = Infinity;
			source.setLiveSeekableRange(0, 2 ** 32);
		} else source.duration = first.end;
		this.streams = choices.map(wanted => new HLSStream(source, wanted, at));
		const abort = new AbortController(), timer = setInterval(() => this.maintain(source, latency), 100);
		this.sought = at;
		video.addEventListener('seeking', () => { this.sought = video.currentTime; }, { signal: abort.signal });
		try {
			signal?.throwIfAborted();
			signal?.addEventListener('abort', () => abort.abort());
			await Promise.all([...this.streams.map(s => s.run(abort.signal)), loadSubtitles(abort.signal)]);
		} finally {
			abort.abort();
			clearInterval(timer);
		}
	}

	// attach gives the video element a new source.
	attach(at) {
		const isPlaying = !video.paused; // the viewer may have been quick
		const opening = openMediaSource(this.url);
		video.currentTime = at;
		if (isPlaying) video.play().catch(() => {});
		return opening;
	}

	maintain(source, latency) {
		// The streams learn of a seek from its event. Until then, the way back to their buffers looks like a gap.
		if (video.seeking && Math.abs(video.currentTime - this.sought) > 0.01) return;
		const isComplete = this.streams.every(s => s.isComplete && !s.buffer.updating);
		if (isComplete && source.readyState === 'open') source.endOfStream();
		this.skipGap();
		const edge = this.streams[0].playlist?.end;
		if (edge) this.latency = edge - video.currentTime;
		if (edge && latency) this.holdLatency(this.latency - latency);
	}

	// skipGap seeks over the first gap since the last seek, once playback has reached it and all streams have loaded
	// beyond it. If only the video has the gap, the audio plays on for a while, and the position passes it.
	skipGap() {
		const all = video.buffered, at = video.currentTime, loaded = Math.min(...this.streams.map(s => s.end));
		const reached = at + (video.readyState < 3 ? 0.5 : 0.1);
		for (let i = 0; i < all.length && all.start(i) < loaded; i++) {
			const isNext = i ? all.start(i) > this.sought && all.end(i - 1) < reached : all.start(i) > at;
			if (!isNext) continue;
			video.currentTime = Math.max(at, all.start(i) + 0.01);
			return;
		}
	}

	holdLatency(late) {
		if (late > 10) video.currentTime += late;
		else video.playbackRate = late > 1 ? 1.05 : late < -1 ? 0.95 : 1;
	}
}
