//go:build e2e

package browser

import (
	"fmt"
	"testing"

	"weir/cmd/weir/internal/command/edge"
	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// webrtcFlags give Chromium a camera and a microphone, and let it reach a port on the loopback interface.
var webrtcFlags = []string{
	"--use-fake-device-for-media-stream", "--use-fake-ui-for-media-stream", "--allow-loopback-in-peer-connection",
}

func startWebRTCNode(t testing.TB, more ...string) (n *edge.Node, base string) {
	n, _ = harness.StartEdge(t, append([]string{
		"-http", "127.0.0.1:0", "-webrtc", "127.0.0.1:0", "-publish", "/in/", "-admission.shed-cpu", "0",
		"-drain.delay", "0s", "-drain.timeout", "1s",
	}, more...)...)
	return n, "http://" + n.Front.HTTPAddr().String()
}

// whepScript defines a WHEP player that records when it shows each frame. It ignores what hiddenLines matches in the
// answer.
const whepScript = `
window.watch = async url => {
	window.peer?.close();
	const peer = window.peer = new RTCPeerConnection({bundlePolicy: 'max-bundle'});
	const video = Object.assign(document.createElement('video'), {autoplay: true});
	video.style.cssText = 'position: fixed; inset: auto 8px 60px auto; width: 40%; height: auto';
	window.shown?.remove();
	document.body.append(window.shown = video);
	const tracks = ['video', 'audio'].map(kind => peer.addTransceiver(kind, {direction: 'recvonly'}).receiver.track);
	await peer.setLocalDescription();
	const frames = window.shownFrames = [], offered = performance.now();
	const note = (_, m) => {
		frames.push({at: m.presentationTime - offered, stamp: m.rtpTimestamp,
			date: performance.timeOrigin + m.expectedDisplayTime});
		video.requestVideoFrameCallback(note);
	};
	video.requestVideoFrameCallback(note);
	const response = await fetch(url, {method: 'POST', headers: {'Content-Type': 'application/sdp'},
		body: peer.localDescription.sdp});
	const sdp = (await response.text()).replace(window.hiddenLines ?? '', '');
	if (response.ok) await peer.setRemoteDescription({type: 'answer', sdp});
	window.sessionURL = response.headers.get('Location');
	video.srcObject = new MediaStream(tracks);
	return response.status;
};
window.look = async () => {
	const look = {frames: shownFrames};
	const all = await peer.getStats();
	for (const s of all.values()) {
		if (s.type === 'inbound-rtp') look[s.kind] = s;
		const pair = all.get(s.selectedCandidatePairId);
		if (pair) look.path = {...all.get(pair.remoteCandidateId), localPort: all.get(pair.localCandidateId)?.port};
	}
	return look;
};
true`

// A whepReport is the result of look in whepScript. Times are in milliseconds.
type whepReport struct {
	Frames []shownFrame
	Path   struct {
		Protocol, Address string
		LocalPort         int
	}
	Video, Audio struct {
		FramesDecoded, FrameWidth, NackCount, PliCount, FreezeCount, PacketsReceived, PacketsLost int
		TotalSamplesReceived, ConcealedSamples, TotalAudioEnergy                                  float64
	}
}

type shownFrame struct {
	At, Date float64 // since the offer, and since 1970
	Stamp    uint32
}

func (b *tab) watchWHEP(url string) {
	b.t.Helper()
	proxytest.WaitFor(b.t, "an answer from "+url, func() bool {
		var status int
		b.eval(fmt.Sprintf("watch(%q)", url), &status)
		return status == 201
	})
}

// awaitWHEP waits until the player has decoded a number of frames.
func (b *tab) awaitWHEP(frames int) (r whepReport) {
	b.t.Helper()
	proxytest.WaitFor(b.t, "decoded frames", func() bool {
		b.eval("new Promise(done => setTimeout(done, 100)).then(look)", &r)
		return r.Video.FramesDecoded >= frames && len(r.Frames) > 0
	})
	return r
}

func (b *tab) navigate(url string) {
	b.t.Helper()
	b.call("Page.navigate", map[string]any{"url": url}, new(any))
	b.waitUntil(fmt.Sprintf("location.href === %q && document.readyState === 'complete'", url))
}

const isLive = "document.getElementById('state').textContent === 'live'"

// publish clicks the button camera or screen of the publish page, and waits until that is live.
func (b *tab) publish(button string) {
	b.t.Helper()
	b.waitUntil("document.readyState === 'complete' && document.querySelector('#camera svg')")
	click := fmt.Sprintf("document.getElementById(%q).click()", button)
	b.call("Runtime.evaluate", map[string]any{"expression": click, "userGesture": true}, new(any))
	b.waitUntil(isLive)
}

// Chromium publishes with the edge's page, and plays that over WHEP. The player page does not use WebRTC for AAC.
func TestWebRTC(t *testing.T) {
	t.Parallel()
	proxytest.Need(t, chromium, chromium)
	_, base := startWebRTCNode(t)
	b := openTab(t, base+"/in/cam/publish", webrtcFlags...)
	b.waitUntil("navigator.mediaDevices && document.readyState === 'complete'")
	b.eval(`const open = navigator.mediaDevices.getUserMedia.bind(navigator.mediaDevices);
		navigator.mediaDevices.getUserMedia = c => open({...c, video: {height: 180, frameRate: 10}}); true`, new(bool))
	b.publish("camera")
	b.eval(whepScript, new(bool))
	b.watchWHEP("whep")
	var r whepReport
	var isLost bool
	proxytest.WaitFor(t, "video and audio over WHEP", func() bool {
		b.eval("new Promise(done => setTimeout(done, 100)).then(look)", &r)
		b.eval("peer.getReceivers()[0].transport.state === 'closed' || peer.connectionState === 'failed'", &isLost)
		return isLost || r.Video.FramesDecoded >= 5 && r.Audio.PacketsReceived >= 10
	})
	if isLost {
		t.Fatalf("Chromium has lost the connection: %+v", r.Video)
	}
	b.navigate(base + harness.LivePath + "/")
	b.waitUntil(isLive + " && !document.querySelector('video').srcObject")
}
