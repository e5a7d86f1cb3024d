// The controls and the statistics panel, for both live streams and VOD.

// Without time-shift, utc may select a stream at the origin.
const query = queryWithout('timeshift' in video.dataset ? /^(embed|latency|cues|l?utc|duration)$/i :
	/^(embed|latency|cues)$/i);
const withQuery = url => addQuery(url, query);

// setButton changes the icon and the label of a button.
function setButton(button, iconName, label) {
	if (button.title === label) return;
	fill(button, icon(iconName)).setAttribute('aria-label', button.title = label);
}

// showRadio replaces the video with the name, the title and a large play button.
function showRadio(isRadio) {
	document.body.classList.toggle('radio', isRadio);
	$('station').hidden = !isRadio;
	if (!isRadio) $('title').textContent = '';
	updateControls();
}

const isRadio = () => document.body.classList.contains('radio');

// playback is what the controls operate. Each player adds play and pause, and may replace the other members.
const playback = {
	isPlaying: () => false,
	statistics: () => ({ 'Buffer': formatBuffer() }),
	files: { HLS: 'index.m3u8', DASH: 'manifest.mpd' },
};

const togglePlayback = () => { playback.isPlaying() ? playback.pause() : playback.play(); updateControls(); };

function toggleSound() {
	video.muted = !video.muted && video.volume > 0;
	if (!video.muted && !video.volume) video.volume = 1;
}

// showMissingAudio names the codec of the preferred audio, if that does not play. Unless other audio does, the notice
// replaces the audio controls.
function showMissingAudio(codec, hasOther) {
	if (codec && video.dataset.unconverted) showConversionProblem(video.dataset.unconverted);
	$('substitute').textContent = codec && hasOther ? `Other audio: cannot play ${codec}` : '';
	if (!codec || hasOther) return;
	const button = fill($('sound'), icon('muted'), 'No audio: ' + codec);
	button.removeAttribute('aria-label');
	button.title = 'This audio codec does not play here. A player such as VLC may play it.';
	button.disabled = $('volume').hidden = true;
}

// showConversionProblem says why the edge does not convert the audio, or removes that notice.
function showConversionProblem(reason) {
	$('conversion').textContent = reason ? sentence(reason) : '';
}

// currentFrame returns the element that shows the video, and its size.
const currentFrame = () => $('frame').hidden ? [video, video.videoWidth, video.videoHeight] :
	[$('frame'), $('frame').naturalWidth, $('frame').naturalHeight];

function updateControls() {
	const isPlaying = playback.isPlaying(), isSilent = video.muted || !video.volume;
	for (const id of ['play', 'start']) setButton($(id), isPlaying ? 'pause' : 'play', isPlaying ? 'Pause' : 'Play');
	$('start').hidden = !isRadio() && (isPlaying || !!$('message').textContent);
	if (!$('sound').disabled) setButton($('sound'), isSilent ? 'muted' : 'volume', isSilent ? 'Unmute' : 'Mute');
	$('volume').value = isSilent ? 0 : video.volume;
	$('snapshot').disabled = !currentFrame()[1];
	$('pip').disabled = !video.videoWidth;
}

// bufferedEnd returns the end of the buffered range at a position, allowing a small gap before the range.
function bufferedEnd(at, all = video.buffered) {
	for (let i = 0; i < all.length; i++) {
		if (all.start(i) <= at + 0.5 && all.end(i) > at) return all.end(i);
	}
	return at;
}

const formatBuffer = () => (bufferedEnd(video.currentTime) - video.currentTime).toFixed(1) + ' s';

function saveSnapshot() {
	const [source, width, height] = currentFrame(), canvas = el('canvas', { width, height });
	canvas.getContext('2d').drawImage(source, 0, 0, width, height);
	const time = new Date().toLocaleString('sv').replaceAll(':', '-'); // local time in ISO order
	canvas.toBlob(async jpeg => {
		const link = el('a', { href: URL.createObjectURL(jpeg), download: `${document.title} ${time}.jpg` });
		link.click();
		await pause(60000);
		URL.revokeObjectURL(link.href);
	}, 'image/jpeg', 0.92);
}

// meter returns a function that takes a growing total, and returns its rate per second over the last few calls.
function meter() {
	let samples = [];
	return total => {
		const at = performance.now();
		samples = [...samples.filter(s => at - s.at < 5000 && s.total <= total), { at, total }];
		return at - samples[0].at > 500 ? (total - samples[0].total) * 1000 / (at - samples[0].at) : 0;
	};
}

const codecNames = [[/avc[13]|H264/, 'H.264'], [/hvc1|hev1|H265/, 'H.265'], [/av01|AV1/, 'AV1'], [/VP8/, 'VP8'],
	[/vp09|VP9/, 'VP9'], [/PCM[AU]/, 'G.711'], [/G722/, 'G.722'], [/mp4a\.40/, 'AAC'], [/mp4a\.6/, 'MP3'],
	[/opus/i, 'Opus'], [/flac/i, 'FLAC'], [/ac-3/, 'AC-3'], [/ec-3/, 'E-AC-3']];

// codecsOf names the codecs of a MIME type.
const codecsOf = type => codecNames.filter(([pattern]) => pattern.test(type)).map(([, name]) => name).join(', ');

const frameRate = meter();

function updateStatistics() {
	if ($('statistics').hidden) return;
	const [, width, height] = currentFrame(), frames = video.getVideoPlaybackQuality();
	const figures = {
		'Resolution': width && `${width} × ${height}`,
		'Codecs': codecsOf(video.dataset.type),
		'Frame rate': video.videoWidth && frameRate(frames.totalVideoFrames).toFixed(0) + ' fps',
		'Dropped frames': video.videoWidth && `${frames.droppedVideoFrames} of ${frames.totalVideoFrames}`,
		...playback.statistics(),
	};
	const known = Object.entries(figures).filter(([, value]) => value);
	fill($('figures'), known.map(([name, value]) => [el('dt', name), el('dd', value)]));
}

function toggleStatistics() {
	$('info').setAttribute('aria-expanded', !($('statistics').hidden = !$('statistics').hidden));
	const page = new URL(video.dataset.link ?? location), query = queryWithout(/^(embed|latency|webrtc)$/i, page);
	const tokenFor = name => name.startsWith('rtsp:') && video.dataset.rtspToken;
	const urlOf = name => new URL(addQuery(addQuery(name, query), tokenFor(name)), page).href;
	fill($('links'), Object.entries(playback.files).map(([format, name]) => [el('dt', format),
		el('dd', el('code', name), copyButton(urlOf(name), `Copy the ${format} URL`))]));
	updateStatistics();
}

// onArrowKeys calls seek with -1 for the left arrow key, and with 1 for the right one.
function onArrowKeys(seek) {
	document.addEventListener('keydown', event => {
		const direction = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
		if (!direction || event.altKey || event.metaKey || event.target.matches('#volume, select')) return;
		event.preventDefault();
		seek(direction);
		showBars();
	});
}

function addVODControls() {
	const seek = $('seek');
	const update = () => {
		seek.max = Number.isFinite(video.duration) ? video.duration : 0;
		seek.value = video.currentTime;
		$('time').textContent = `${formatTime(video.currentTime)} / ${formatTime(seek.max)}`;
		seek.setAttribute('aria-valuetext', $('time').textContent);
	};
	for (const event of ['timeupdate', 'durationchange', 'seeking']) video.addEventListener(event, update);
	video.onloadedmetadata = video.onresize = () => {
		showRadio(!video.videoWidth);
		if (isRadio() && video.dataset.video) $('title').textContent = `Audio only: cannot play ${video.dataset.video}.`;
	};
	seek.oninput = () => { video.currentTime = seek.value; };
	$('speed').onchange = () => { video.playbackRate = video.defaultPlaybackRate = $('speed').value; };
	onArrowKeys(direction => { video.currentTime += 5 * direction; });
	update();
}

let activityTimer;

// showBars shows the bars that lie over the video for a moment.
function showBars() {
	main.classList.add('active');
	clearTimeout(activityTimer);
	activityTimer = setTimeout(() => main.classList.remove('active'), 2500);
}

const actions = {
	play: togglePlayback, start: togglePlayback, sound: toggleSound, snapshot: saveSnapshot, info: toggleStatistics,
	pip: () => document.pictureInPictureElement ? document.exitPictureInPicture() : video.requestPictureInPicture(),
	full: () => document.fullscreenEnabled ? toggleFullscreen(main) : video.webkitEnterFullscreen(), // iPhones
};
for (const [id, action] of Object.entries(actions)) {
	$(id).onclick = action;
	$(id).title = $(id).getAttribute('aria-label') || '';
}
$('volume').oninput = () => { video.muted = !(video.volume = Number($('volume').value)); };
$('pip').hidden = !document.pictureInPictureEnabled;
$('full').hidden = !document.fullscreenEnabled && !video.webkitEnterFullscreen;
if ($('back')) $('back').href = withQuery($('back').getAttribute('href'));
document.body.classList.toggle('embed', params.has('embed'));
document.body.classList.toggle('titled', params.get('embed') === 'titled');
main.onpointermove = main.onpointerdown = showBars;
video.ondblclick = () => $('full').click();
const shortcuts = { ' ': 'play', k: 'play', m: 'sound', f: 'full', s: 'snapshot', i: 'info' }; // IDs of buttons
document.addEventListener('keydown', event => {
	const id = shortcuts[event.key];
	const isForTarget = event.target.matches(event.key === ' ' ? 'button, select' : 'select');
	if (!id || isForTarget || event.ctrlKey || event.metaKey || event.altKey || $(id).hidden) return;
	event.preventDefault();
	$(id).click();
	showBars();
});
for (const event of ['play', 'playing', 'pause', 'volumechange', 'resize', 'emptied']) {
	video.addEventListener(event, updateControls);
}
setInterval(updateStatistics, 1000);
if (video.dataset.file) {
	addVODControls();
	video.onclick = togglePlayback;
}
updateControls();
