// This script plays a VOD file by range requests.

const file = withQuery(video.dataset.file);

// A video element does not reveal the status of a request, so the request is repeated.
video.onerror = async () => {
	const response = await fetch(file, { headers: { Range: 'bytes=0-0' }, cache: 'no-store' }).catch(() => null);
	if (!response) showMessage(noResponse);
	else if (!response.ok) await handleRefusal(response);
	else if (video.error?.code === MediaError.MEDIA_ERR_NETWORK) showMessage('The connection was lost.');
	else showMessage('This browser cannot decode this video. Another browser may, or a player such as VLC.');
};

// handleRefusal shows the cause, and loads the file again if the server is full.
async function handleRefusal(response) {
	const body = await response.text(), { error } = video;
	const delay = busyDelay(response.status, body, response.headers.get('Retry-After'));
	showMessage(explain(response.status, body) + (delay ? ' Trying again …' : ''));
	if (!delay) return;
	await pause(delay);
	if (video.error === error) playback.play();
}

// After an error, the play button loads the file again.
playback.isPlaying = () => !video.paused && !video.error;
playback.play = () => {
	if (video.error) {
		const at = video.currentTime;
		showMessage('');
		video.load();
		video.currentTime = at;
	}
	video.play().catch(() => {}); // onerror gives the cause
};

// canDecode also tries the spellings that only some browsers know.
const canDecode = codec => /^mp4a\.6/.test(codec) ||
	[codec, codec.toLowerCase()].some(name => video.canPlayType(`audio/mp4; codecs="${name}"`));

showMissingAudio(missingAudioOf(audioOfFile, canDecode), audioOfFile.some(t => t.codec && canDecode(t.codec)));
video.src = file;
tracks.offer(JSON.parse(video.dataset.tracks ?? '[]'));
if (tracks.ofType('text').length) loadSubtitles();
