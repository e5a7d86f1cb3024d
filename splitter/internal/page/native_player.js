// Leaves a multivariant playlist to the browser's own HLS player: without Media Source Extensions, as on an iPhone
// before iOS 17.1, and during AirPlay.

const hasOnlyNativeHLS = !MediaSourceClass && !!video.canPlayType(playlistType);
const isOnAirPlay = () => !!video.webkitCurrentPlaybackTargetIsWireless;
const airPlayEvent = 'webkitcurrentplaybacktargetiswirelesschanged';

class NativePlayer extends HLSPlayer {
	start = 0; // of the past that plays

	get origin() { return this.isLive || this.start ? video.getStartDate?.() / 1000 || this.start : 0; }

	// load leaves the menus empty, since the browser chooses the tracks and the quality.
	async load(signal, retries) {
		await super.load(signal, retries);
		tracks.offer([]);
		quality.offer([]);
	}

	async play(signal, { at = video.dataset.file ? video.currentTime : 0 }) {
		signal.throwIfAborted();
		setSources();
		video.src = this.url;
		if (video.dataset.file) video.currentTime = at;
		else this.start = at;
		await Promise.race([once(video, 'error', signal), once(signal, 'abort')]);
		if (!signal.aborted) throw new Error('The browser could not play the stream.');
		setSources(); // or it would go on loading
	}
}

const newHLSPlayer = (...args) =>
	hasOnlyNativeHLS || isOnAirPlay() ? new NativePlayer(...args) : new HLSPlayer(...args);
