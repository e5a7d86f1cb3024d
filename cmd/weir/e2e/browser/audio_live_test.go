//go:build e2e

package browser

import (
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// hearsBeep is true while the loudest frequency of the last video element is 1 kHz.
const hearsBeep = `(() => {
	const video = window.shown ?? document.querySelector('video');
	if (!video?.currentTime) return false;
	if (!video.analyser) {
		const context = new AudioContext({sampleRate: 48000});
		video.muted = false;
		video.analyser = new AnalyserNode(context, {smoothingTimeConstant: 0});
		(video.srcObject ? context.createMediaStreamSource(video.srcObject) : context.createMediaElementSource(video))
			.connect(video.analyser).connect(context.destination);
	}
	const levels = new Float32Array(1024);
	video.analyser.getFloatFrequencyData(levels);
	const peak = Math.max(...levels);
	return peak > -60 && Math.abs(levels.indexOf(peak) * 24000 / 1024 - 1000) < 30;
})()`

//e2e:realtime
func TestConvertedLiveAudioPlays(t *testing.T) {
	needBrowser(t)
	t.Parallel()
	for name, encoder := range map[string]string{
		"MP2": "mp2", "AC-3": "ac3 -af pan=5.1(side)|FC=c0", "E-AC-3": "eac3", "AAC": "aac -mpegts_flags latm",
	} {
		t.Run(name, func(t *testing.T) {
			addr := harness.FreeUDPAddr(t)
			_, base := startWebRTCNode(t, "-splitter.audio-conversions=2", "-source", "/tv=udp://@"+addr)
			harness.PublishBeeps(t, encoder+" -f mpegts udp://"+addr+"?pkt_size=1316")
			b := openTab(t, base+"/tv/", webrtcFlags...)
			b.waitUntil(hearsBeep)
			b.eval("document.getElementById('info').click(), true", new(any))
			b.waitUntil("document.getElementById('figures').textContent.includes('audio is not supported')")
			b.eval(whepScript, new(any))
			b.watchWHEP(base + "/tv/whep")
			b.waitUntil(hearsBeep)
		})
	}
}

// Chromium publishes a tone in Opus, which is pushed to nginx-rtmp, and plays what is pulled back from there.
//
//e2e:realtime
func TestConvertedOpusReachesAPlatform(t *testing.T) {
	proxytest.Need(t, chromium, chromium)
	t.Parallel()
	addr := proxytest.ClosedAddr(t)
	proxytest.Start(t, harness.NginxRTMP(t, addr, 4096))
	platform := "rtmp://" + addr + "/live/key"
	_, base := startWebRTCNode(t, "-splitter.audio-conversions=1", "-push", "/in/cam="+platform)
	_, back := startWebRTCNode(t, "-splitter.audio-conversions=0", "-source", "/back="+platform)
	b := openTab(t, base+"/in/cam/publish", webrtcFlags...)
	b.waitUntil("navigator.mediaDevices && document.readyState === 'complete'")
	b.eval(`const open = navigator.mediaDevices.getUserMedia.bind(navigator.mediaDevices);
		navigator.mediaDevices.getUserMedia = async () => {
			const camera = await open({video: {height: 180, frameRate: 10}}), context = new AudioContext();
			const tone = window.tone = new OscillatorNode(context, {frequency: 1000});
			tone.start();
			camera.addTrack(tone.connect(context.createMediaStreamDestination()).stream.getTracks()[0]);
			return camera;
		}; true`, new(bool))
	b.publish("camera")
	proxytest.WaitFor(t, "the platform has AAC", func() bool {
		ok, _ := harness.ResponseContains(back+"/back/index.m3u8", "200", "mp4a.40.2")
		return ok
	})
	openTab(t, back+"/back/", webrtcFlags...).waitUntil(hearsBeep)
}

//e2e:realtime
func TestPageSaysWhyLiveAudioIsNotConverted(t *testing.T) {
	needBrowser(t)
	t.Parallel()
	addr := harness.FreeUDPAddr(t)
	_, base := startWebRTCNode(t, "-splitter.audio-conversions=1", "-ffmpeg=", "-source", "/tv=udp://@"+addr)
	harness.PublishBeeps(t, "mp2 -f mpegts udp://"+addr+"?pkt_size=1316")
	openTab(t, base+"/tv/").waitUntil("!!document.body?.innerText.includes('needs ffmpeg') && " + isLive)
}
