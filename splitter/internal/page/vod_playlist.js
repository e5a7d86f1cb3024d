// This script plays VOD as HLS.

let abort;

// playFrom replaces the player with one that starts at a position.
async function playFrom(at) {
	abort?.abort();
	const { signal } = abort = new AbortController();
	const hls = newHLSPlayer(resolve(video.dataset.file), () => JSON.parse(video.dataset.tracks ?? '[]'));
	playback.statistics = () => ({ 'Codecs': codecsOf(hls.types), 'Buffer': formatBuffer() });
	try {
		await hls.load(signal);
		const missing = missingAudioOf(audioOfFile, codec => hls.hasAudio && canPlay(mimeOf('audio', codec)));
		showMissingAudio(missing ?? hls.missingAudio, hls.hasAudio);
		await hls.play(signal, { at });
	} catch (err) {
		if (!signal.aborted) showMessage(err.message);
	}
}

video.addEventListener(airPlayEvent, () => {
	video.autoplay = !video.paused;
	showMessage('');
	playFrom(video.currentTime);
});
playFrom(0);
