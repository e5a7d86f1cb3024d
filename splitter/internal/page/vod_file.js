// This script plays a VOD file by range requests.

// playFile loads the file at the current position, and throws why it has failed.
async function playFile() {
	const at = video.currentTime;
	video.src = sourceURL;
	video.currentTime = at;
	await checkStalls(() => video.error);
	await checkServer();
	if (video.error.code === MediaError.MEDIA_ERR_NETWORK) throw new Error('The connection was lost.');
	throw new FatalError('This browser cannot decode this video. Another browser may, or a player such as VLC.');
}

// canDecode also tries the spellings that only some browsers know.
const canDecode = codec => /^mp4a\.6/.test(codec) ||
	[codec, codec.toLowerCase()].some(name => video.canPlayType(`audio/mp4; codecs="${name}"`));

showMissingAudio(missingAudioOf(audioOfFile, canDecode), audioOfFile.some(t => t.codec && canDecode(t.codec)));
tracks.offer(JSON.parse(video.dataset.tracks ?? '[]'));
if (tracks.ofType('text').length) loadSubtitles();
keepPlaying(playFile);
