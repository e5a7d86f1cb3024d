// This script plays VOD as HLS.

let abort;

async function loadAndPlay(hls, signal) {
	await hls.load(signal);
	const missing = missingAudioOf(audioOfFile, codec => hls.hasAudio && canPlay(mimeOf('audio', codec)));
	showMissingAudio(missing ?? hls.missingAudio, hls.hasAudio);
	await hls.play(signal, {});
}

// playPlaylist plays from the current position until it is aborted, or throws why it cannot.
async function playPlaylist() {
	const { signal } = abort = new AbortController();
	const hls = newHLSPlayer(resolve(video.dataset.file), () => JSON.parse(video.dataset.tracks ?? '[]'));
	playback.statistics = () => ({ 'Codecs': codecsOf(hls.types), 'Buffer': formatBuffer() });
	try {
		await Promise.race([loadAndPlay(hls, signal), checkStalls(() => signal.aborted)]);
	} catch (err) {
		if (signal.aborted) return;
		if (err.status || !video.error) throw err;
		await checkServer(); // a native player reports an outage as any other error
		throw new FatalError(err.message);
	} finally {
		abort.abort();
	}
}

video.addEventListener(airPlayEvent, () => abort.abort());
keepPlaying(playPlaylist);
