//go:build e2e

package browser

import (
	"context"
	"flag"
	"fmt"
	"net"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"weir/cmd/weir/internal/command/edge"
	"weir/cmd/weir/internal/command/load/rtcclient"
	"weir/cmd/weir/internal/harness"
	"weir/proxy/format/rtp"
	"weir/proxy/protocol/rtspclient"
	"weir/proxy/proxytest"
)

var measureWebRTC = flag.Bool("webrtc", false, "measure WebRTC in Chromium, which needs an idle machine")

// encode returns a file of 4 s with Opus audio.
func encode(t testing.TB, options string) string {
	dir := t.TempDir()
	harness.RunFFmpeg(t, dir, strings.Fields("-f lavfi -i testsrc2=s=640x360:r=25 -f lavfi -i sine=r=48000 -t 4 -g 50 "+
		"-c:a libopus "+options+" clip.mkv")...)
	return dir + "/clip.mkv"
}

const x264 = "-c:v libx264 -preset ultrafast -b:v 2M -minrate 2M -maxrate 2M -bufsize 1M"

func publishFile(t testing.TB, n *edge.Node, file, target string) *proxytest.Process {
	return publishTo(t, file, "rtsp://"+n.Front.RTSPAddr().String()+target)
}

func publishTo(t testing.TB, file, url string) *proxytest.Process {
	return proxytest.Start(t, exec.Command("ffmpeg", "-nostdin", "-v", "warning", "-re", "-stream_loop", "-1",
		"-i", file, "-c", "copy", "-strict", "experimental", "-f", "rtsp", "-rtsp_transport", "tcp", url))
}

// wait lets the page run for a time.
func (b *tab) wait(d time.Duration) { harness.SleepUntil(b.t.Context(), time.Now().Add(d)) }

// longestGap returns the longest time between two frames from an index on, in milliseconds.
func (r *whepReport) longestGap(from int) (gap float64) {
	for i := from + 1; i < len(r.Frames); i++ {
		gap = max(gap, r.Frames[i].At-r.Frames[i-1].At)
	}
	return gap
}

// TestWebRTCFigures measures the figures of docs/reference/performance.md.
func TestWebRTCFigures(t *testing.T) {
	if !*measureWebRTC {
		t.Skip("run with -args -webrtc")
	}
	for name, measure := range map[string]func(*testing.T){
		"join": measureJoin, "loss": measureLoss, "publish": measurePublish, "codecs": measureCodecs,
		"ice": measureICE, "uplink": measureUplink, "screen": measureScreen,
	} {
		t.Run(name, measure)
	}
}

func openWHEPTab(t testing.TB, base string) *tab {
	b := openTab(t, base+"/in/none/publish", webrtcFlags...)
	b.waitUntil("document.readyState === 'complete' && document.getElementById('camera')")
	b.eval(whepScript, new(bool))
	return b
}

// measureJoin also kills the source under 50 viewers, and looks at the player page.
func measureJoin(t *testing.T) {
	n, base := startWebRTCNode(t)
	file := encode(t, x264)
	primary := publishFile(t, n, file, "/in/cam")
	publishFile(t, n, file, "/in/cam?backup=1")
	b := openWHEPTab(t, base)
	var first, delays []float64
	for i := range 11 {
		b.watchWHEP("/in/cam/whep")
		if r := b.awaitWHEP(1); i > 0 { // the first warms Chromium up
			first = append(first, r.Frames[0].At)
		}
		b.wait(300 * time.Millisecond)
	}
	arrivals := watchArrivals(t, "rtsp://"+n.Front.RTSPAddr().String()+"/in/cam")
	b.wait(5 * time.Second)
	r := b.awaitWHEP(1)
	for _, f := range r.Frames[len(r.Frames)-50:] {
		if at, ok := arrivals.Load(f.Stamp); ok {
			delays = append(delays, f.Date-at.(float64))
		}
	}
	t.Logf("first frame after %.0f ms (median of %.0f), then %.0f ms behind ingest; %+v",
		harness.Median(first), first, harness.Median(delays), r.Video)
	if harness.Median(first) > 500 || harness.Median(delays) > 250 {
		t.Error("want at most 500 ms and 250 ms")
	}
	others := addViewers(t, base+"/in/cam/whep", 49)
	b.wait(time.Second)
	r = b.awaitWHEP(1)
	primary.Kill()
	after := b.awaitWHEP(r.Video.FramesDecoded + 100)
	for i := range others {
		if silence := time.Since(time.UnixMilli(others[i].Load())); silence > 2*time.Second {
			t.Errorf("a viewer has received nothing for %v", silence)
		}
	}
	t.Logf("failover: longest freeze %.0f ms; %+v", after.longestGap(len(r.Frames)-1), after.Video)
	b.navigate(base + "/in/cam/")
	b.waitUntil(isLive + " && document.querySelector('video').srcObject")
	b.eval("document.getElementById('info').click(), true", new(bool))
	b.wait(2500 * time.Millisecond)
	b.screenshot("webrtc-player")
	b.wantFallback(base+harness.LivePath+"/", "AAC audio is not supported")
	b.screenshot("webrtc-fallback")
	publishFile(t, n, encode(t, "-c:v libx264 -preset veryfast -bf 3 -b_strategy 0"), "/in/b")
	b.wait(2 * time.Second)
	b.wantFallback(base+"/in/b/", "referenced B-frames")
	b.screenshot("webrtc-bframes")
}

// wantFallback checks that the player page plays without WebRTC within 2 s, and gives the reason.
func (b *tab) wantFallback(url, reason string) {
	b.t.Helper()
	b.navigate(url)
	b.waitUntil(isLive + " && !document.querySelector('video').srcObject")
	var took float64
	b.eval("document.getElementById('info').click(), performance.now()", &took)
	b.waitUntil(fmt.Sprintf("document.getElementById('figures').textContent.includes(%q)", reason))
	if b.t.Logf("%s: the page plays after %.0f ms", reason, took); took > 2000 {
		b.t.Error("want at most 2 s")
	}
}

// addViewers starts viewers that never reconnect, and returns when each got its last packet, in Unix milliseconds.
func addViewers(t testing.TB, url string, n int) []atomic.Int64 {
	last := make([]atomic.Int64, n)
	for i := range last {
		c, err := rtcclient.Offer(t.Context(), rtcclient.Options{
			URL: url, HTTP: &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}, Network: "udp",
			OnPacket: func(_, _ []byte) { last[i].Store(time.Now().UnixMilli()) },
		})
		proxytest.Must(t, err)
		t.Cleanup(c.Close)
		proxytest.Must(t, c.Connect(t.Context()))
	}
	return last
}

// watchArrivals records when an RTSP viewer first sees each video timestamp, in Unix milliseconds.
func watchArrivals(t testing.TB, url string) *sync.Map {
	arrivals := new(sync.Map)
	record := func(track int, p []byte) {
		if track == 0 {
			arrivals.LoadOrStore(rtp.Timestamp(p), float64(time.Now().UnixMilli()))
		}
	}
	c, err := rtspclient.Open(t.Context(), rtspclient.Options{URL: url, Transport: "tcp", OnPacket: record})
	proxytest.Must(t, err)
	proxytest.Go(t, func(ctx context.Context) { c.Run(ctx) })
	return arrivals
}

// measureLoss also checks that consent expires and the player page falls back when the port is unreachable.
func measureLoss(t *testing.T) {
	line := listenLossy(t)
	n, base := startWebRTCNode(t, "-webrtc.address", line.LocalAddr().String())
	proxytest.Go(t, func(ctx context.Context) { line.run(ctx, n.Front.Addr("webrtc")) })
	publishFile(t, n, encode(t, x264), "/in/cam")
	b := openWHEPTab(t, base)
	b.watchWHEP("/in/cam/whep")
	before := b.awaitWHEP(100)
	for _, percent := range []int32{2, 10} {
		line.percent.Store(percent)
		b.wait(10 * time.Second)
		r := b.awaitWHEP(1)
		gap := r.longestGap(len(before.Frames) - 1)
		samples := r.Audio.TotalSamplesReceived - before.Audio.TotalSamplesReceived
		concealed := (r.Audio.ConcealedSamples - before.Audio.ConcealedSamples) / samples
		t.Logf("%d %% loss: longest freeze %.0f ms, %d frames, %.1f %% of %.1f s of audio concealed; %+v", percent, gap,
			r.Video.FramesDecoded-before.Video.FramesDecoded, 100*concealed, samples/48000, r.Video)
		if before = r; gap > 500 || !(concealed < 0.25) {
			t.Error("want no freeze over 500 ms, and audio")
		}
	}
	line.percent.Store(100)
	b.wait(3 * time.Second) // longer than the edge keeps packets
	line.percent.Store(0)
	restored := float64(time.Now().UnixMilli())
	r := b.awaitWHEP(before.Video.FramesDecoded + 75)
	first := slices.IndexFunc(r.Frames, func(f shownFrame) bool { return f.Date > restored })
	t.Logf("after an outage, video resumes in %.0f ms, with a longest freeze of %.0f ms; %+v",
		r.Frames[first].Date-restored, r.longestGap(first), r.Video)
	line.percent.Store(100)
	cut := time.Now()
	proxytest.WaitFor(t, "the edge to end the session", func() bool { return len(harness.OnlyFeed(n).Viewers) == 0 })
	t.Logf("consent has expired after %.0f s", time.Since(cut).Seconds())
	b.wantFallback(base+"/in/cam/", "port may be unreachable")
}

// restartScript restarts ICE (RFC 9725 §4.3.3).
const restartScript = `(async () => {
	peer.restartIce();
	await peer.setLocalDescription();
	const credentials = /a=ice-ufrag:.*\r\na=ice-pwd:.*\r\n/g;
	const response = await fetch(sessionURL, {method: 'PATCH', body: peer.localDescription.sdp.match(credentials)[0],
		headers: {'Content-Type': 'application/trickle-ice-sdpfrag', 'If-Match': '*'}});
	const sdp = peer.remoteDescription.sdp.replace(credentials, (await response.text()).match(credentials)[0]);
	await peer.setRemoteDescription({type: 'answer', sdp});
	return true;
})()`

// measureICE plays over each kind of path, and restarts ICE on it.
func measureICE(t *testing.T) {
	file := encode(t, x264)
	for _, c := range []struct{ protocol, address, hidden string }{
		{"udp", "127.0.0.1", "tcp"}, {"tcp", "127.0.0.1", "udp"}, {"udp", "::1", "tcp"},
	} {
		t.Run(c.protocol+c.address, func(t *testing.T) {
			n, base := startWebRTCNode(t, "-webrtc", net.JoinHostPort(c.address, "0"))
			publishFile(t, n, file, "/in/cam")
			b := openWHEPTab(t, base)
			b.eval(fmt.Sprintf(`window.hiddenLines = /a=candidate:.* %s .*\r\n/g; true`, c.hidden), new(bool))
			b.watchWHEP("/in/cam/whep")
			before := b.awaitWHEP(75)
			b.eval(restartScript, new(bool))
			r := b.awaitWHEP(before.Video.FramesDecoded + 75)
			gap := r.longestGap(len(before.Frames) - 1)
			t.Logf("from %+v to %+v with a longest freeze of %.0f ms; %+v", before.Path, r.Path, gap, r.Video)
			if r.Path.Protocol != c.protocol || r.Path.Address != c.address || r.Path == before.Path || gap > 500 {
				t.Error("want another path of the same kind, and no freeze over 500 ms")
			}
		})
	}
}

// publishNoise publishes /in/cam with the edge's page. The fake camera is too simple for 2 Mbit/s.
func publishNoise(t testing.TB, base string) *tab {
	b := openTab(t, base+"/in/cam/publish", webrtcFlags...)
	b.waitUntil("navigator.mediaDevices && document.readyState === 'complete'")
	b.eval(`const open = navigator.mediaDevices.getUserMedia.bind(navigator.mediaDevices), Peer = RTCPeerConnection;
		window.RTCPeerConnection = function(c) { const p = new Peer(c); window.publisher ??= p; return p; };
		navigator.mediaDevices.getUserMedia = async () => {
			const canvas = Object.assign(document.createElement('canvas'), {width: 640, height: 360});
			const g = canvas.getContext('2d');
			setInterval(() => { for (let i = 0; i < 40; i++) {
				g.fillStyle = 'hsl(' + 360 * Math.random() + ' 60% 50%)';
				g.fillRect(640 * Math.random(), 360 * Math.random(), 40, 40);
			}}, 40);
			window.began = performance.now();
			return new MediaStream([...canvas.captureStream().getTracks(), ...(await open({audio: true})).getTracks()]);
		}; true`, new(bool))
	b.publish("camera")
	return b
}

// A publishRate describes one second of publishNoise.
type publishRate struct {
	At           float64 // seconds since the capture began
	Target, Sent float64 // kbit/s
	RTT          float64 // ms
}

func (b *tab) publishRates(seconds int) (rates []publishRate) {
	b.eval(fmt.Sprintf(`(async () => {
		const rates = [];
		for (let last; ; await new Promise(done => setTimeout(done, 1000))) {
			const all = await publisher.getStats();
			const s = [...all.values()].find(s => s.type === 'outbound-rtp' && s.kind === 'video');
			if (last) rates.push({at: (performance.now() - began) / 1000, target: s.targetBitrate / 1000,
				sent: 8 * (s.bytesSent - last.bytesSent) / (s.timestamp - last.timestamp),
				rtt: 1000 * all.get(s.remoteId)?.roundTripTime});
			if (rates.length === %d) return rates;
			last = s;
		}
	})()`, seconds), &rates)
	b.t.Logf("s, target and sent kbit/s, RTT in ms: %.0f", rates)
	return rates
}

func hasFullBitrate(r publishRate) bool { return r.Sent >= 2000 }

// measureUplink narrows a publisher's line to 1 Mbit/s, and widens it again.
func measureUplink(t *testing.T) {
	line := listenLossy(t)
	n, base := startWebRTCNode(t, "-webrtc.address", line.LocalAddr().String())
	proxytest.Go(t, func(ctx context.Context) { line.run(ctx, n.Front.Addr("webrtc")) })
	b := publishNoise(t, base)
	b.publishRates(5)
	line.uplink.Store(1e6)
	b.publishRates(5)
	b.eval(whepScript, new(bool))
	b.watchWHEP("whep")
	before := b.awaitWHEP(1)
	var sent, rtts []float64
	for _, r := range b.publishRates(12) {
		sent, rtts = append(sent, r.Sent), append(rtts, r.RTT)
	}
	r := b.awaitWHEP(1)
	gap := r.longestGap(len(before.Frames) - 1)
	t.Logf("%.0f kbit/s with an RTT of %.0f ms; a viewer's longest freeze is %.0f ms; %+v",
		harness.Median(sent), harness.Median(rtts), gap, r.Video)
	if harness.Median(sent) < 500 || harness.Median(rtts) > 150 || gap > 500 {
		t.Error("want half of the line, a short queue, and no freeze over 500 ms")
	}
	line.uplink.Store(0)
	if !slices.ContainsFunc(b.publishRates(30), hasFullBitrate) {
		t.Error("want 2 Mbit/s again")
	}
}

func measureScreen(t *testing.T) {
	_, base := startWebRTCNode(t)
	b := openWHEPTab(t, base)
	b.publish("screen")
	b.waitUntil("document.querySelector('video').srcObject.getVideoTracks()[0].getSettings().displaySurface")
	b.watchWHEP("whep")
	t.Logf("WHEP: %+v", b.awaitWHEP(25).Video)
	b.screenshot("webrtc-screen")
}

func measurePublish(t *testing.T) {
	n, base := startWebRTCNode(t)
	b := publishNoise(t, base)
	if !slices.ContainsFunc(b.publishRates(5), func(r publishRate) bool { return r.At <= 5 && hasFullBitrate(r) }) {
		t.Error("want 2 Mbit/s within 5 s")
	}
	b.eval(whepScript, new(bool))
	b.watchWHEP("whep")
	r := b.awaitWHEP(75)
	t.Logf("WHEP: %+v, audio %+v", r.Video, r.Audio)
	if r.Audio.TotalAudioEnergy == 0 {
		t.Error("WHEP has no audio")
	}
	b.screenshot("webrtc-publish")
	b.eval("peer.close(), true", new(bool))
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	for _, input := range []string{
		"-i " + base + "/in/cam/index.m3u8", "-rtsp_transport tcp -i rtsp://" + n.Front.RTSPAddr().String() + "/in/cam",
	} {
		out, err := exec.CommandContext(ctx, "ffmpeg",
			strings.Fields("-nostdin -v error -analyzeduration 500000 "+input+" -t 2 -f framecrc -")...).Output()
		frames := harness.CountFrames(out)
		t.Logf("%s: %d video and %d audio frames", input, frames["0"], frames["1"])
		if err != nil || frames["0"] < 10 || frames["1"] < 10 {
			t.Errorf("want video and audio; %v", err)
		}
	}
	needBrowser(t)
	page := openLivePlayers(t, "hls "+base+"/in/cam/index.m3u8")
	page.waitUntil("window.look")
	page.wait(8 * time.Second)
	var low struct {
		liveReport
		Parts int
	}
	page.eval(`({...look()[0], parts: players[0].hls?.latestLevelDetails?.partList?.length})`, &low)
	if t.Logf("hls.js: %+v", low); low.Frames < 100 || low.AudioBytes == 0 || low.Parts == 0 {
		t.Error("want LL-HLS with video and audio")
	}
}

func measureCodecs(t *testing.T) {
	n, base := startWebRTCNode(t)
	b := openWHEPTab(t, base)
	for name, options := range map[string]string{
		"vp8-pcmu":    "-c:v libvpx -deadline realtime -cpu-used 8 -c:a pcm_mulaw -ar 8000",
		"vp9-g722":    "-c:v libvpx-vp9 -deadline realtime -cpu-used 8 -c:a g722 -ar 16000",
		"bframe-pcma": "-c:v libx264 -preset veryfast -bf 2 -b-pyramid none -b_strategy 0 -c:a pcm_alaw -ar 8000",
	} {
		encoder := publishFile(t, n, encode(t, "-s 320x180 -b:v 500k "+options), "/in/"+name)
		b.watchWHEP("/in/" + name + "/whep")
		r := b.awaitWHEP(25)
		if t.Logf("%s: %+v, audio %+v", name, r.Video, r.Audio); r.Audio.TotalAudioEnergy == 0 || r.Video.PliCount > 2 {
			t.Errorf("%s does not play", name)
		}
		encoder.Kill()
	}
	// Debian's ffmpeg cannot send AV1 over RTP, so Chromium publishes it.
	b.eval(`const add = RTCPeerConnection.prototype.addTransceiver;
		RTCPeerConnection.prototype.addTransceiver = function(track, init) {
			const t = add.call(this, track, init), all = RTCRtpReceiver.getCapabilities('video').codecs;
			if (track.kind === 'video') t.setCodecPreferences(all.filter(c => c.mimeType === 'video/AV1'));
			return t;
		}; true`, new(bool))
	b.publish("camera")
	b.watchWHEP("whep")
	t.Logf("AV1: %+v", b.awaitWHEP(25).Video)
	b.waitUntil("peer.remoteDescription.sdp.includes('AV1')")
}
