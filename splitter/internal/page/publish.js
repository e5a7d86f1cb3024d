// This script publishes a camera or a screen over WHIP, and reconnects until the user stops it.

const preview = document.querySelector('video');
const endpoint = 'whip' + location.search;
let capture = null, session = null;

function showState(tone, text, message = '') {
	Object.assign($('state'), { className: 'badge ' + tone, textContent: text });
	$('message').textContent = message;
	$('camera').hidden = $('screen').hidden = $('audio').disabled = $('bitrate').disabled = $('device').disabled =
		!!capture;
	$('screen').hidden ||= !navigator.mediaDevices?.getDisplayMedia;
	$('stop').hidden = !capture;
	if (tone !== 'good') $('figures').textContent = '';
}

const openCamera = () => navigator.mediaDevices.getUserMedia({
	audio: $('audio').checked,
	video: {
		height: $('bitrate').value > 3e6 ? 1080 : 720, aspectRatio: 16 / 9,
		...$('device').value && { deviceId: { exact: $('device').value } },
	},
});

const openScreen = () => navigator.mediaDevices.getDisplayMedia({ audio: $('audio').checked, video: true });

async function listCameras() {
	const cameras = (await navigator.mediaDevices.enumerateDevices()).filter(d => d.kind === 'videoinput' && d.label);
	const chosen = $('device').value;
	fill($('device'), cameras.map(d => el('option', { value: d.deviceId, selected: d.deviceId === chosen }, d.label)));
	$('device').hidden = cameras.length < 2;
}

async function start(open) {
	let media;
	try {
		media = await open();
	} catch (err) {
		return stop(err.name === 'NotAllowedError' ? 'The browser has no permission to capture.' :
			`Capturing has failed: ${err.message}.`);
	}
	stop();
	capture = preview.srcObject = media;
	media.getVideoTracks()[0].onended = () => stop();
	listCameras();
	showState('warn', 'connecting');
	for (let wait = 500; capture === media; wait = Math.min(2 * wait, 8000)) {
		const err = await publish(media).catch(err => err);
		if (capture !== media) return;
		if (err.status < 500 && err.status !== 409 && err.status !== 429) return stop(err.message);
		showState('bad', 'offline', err.message + ' Trying again …');
		await pause(wait);
	}
}

// publish runs one session, and throws why it has ended.
async function publish(media) {
	const probe = await fetch(endpoint, { cache: 'no-store' }).catch(() => { throw new Error(noResponse); });
	if (capture !== media) throw new Error('Stopped.');
	const current = session = new WebRTCSession(probe);
	try {
		const [sender] = [...media.getVideoTracks(), ...media.getAudioTracks()].map(track =>
			current.peer.addTransceiver(track, { direction: 'sendonly', streams: [media] }).sender);
		await current.connect(endpoint);
		const parameters = sender.getParameters();
		parameters.degradationPreference = 'maintain-resolution'; // each new size is a discontinuity in HLS
		parameters.encodings[0].maxBitrate = Number($('bitrate').value);
		await sender.setParameters(parameters);
		await Promise.race([current.ended, showFigures(current)]);
		throw new Error(current.wasLive ? 'The connection was lost.' : 'The WebRTC port of the server is unreachable.');
	} finally {
		current.close();
	}
}

async function showFigures(current) {
	for (let last; !current.isClosed; await pause(500)) {
		const now = (await current.stats('outbound-rtp')).find(track => track.kind === 'video');
		if (!now?.frameWidth || current.peer.connectionState !== 'connected') continue;
		current.wasLive = true;
		showState('good', 'live');
		const rate = last ? 8000 * (now.bytesSent - last.bytesSent) / (now.timestamp - last.timestamp) : 0;
		$('figures').textContent =
			`${now.frameWidth}×${now.frameHeight}, ${now.framesPerSecond ?? 0} fps, ${formatBitrate(rate || 0)}`;
		last = now;
	}
}

function stop(problem) {
	capture?.getTracks().forEach(track => track.stop());
	session?.close();
	capture = session = preview.srcObject = null;
	showState(problem ? 'bad' : 'muted', 'not publishing', problem || 'Share a camera or a screen to go live.');
}

$('camera').onclick = () => start(openCamera);
$('screen').onclick = () => start(openScreen);
$('stop').onclick = () => stop();
if (navigator.mediaDevices) {
	stop();
	listCameras();
} else {
	stop('Browsers allow a camera or a screen to be shared only over HTTPS, or on localhost.');
	$('camera').disabled = true;
}
