package browser

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"weir/cmd/weir/internal/edge"
	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
	"weir/proxy/rtp"
	"weir/proxy/rtspclient"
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
	return proxytest.Start(t, exec.Command("ffmpeg", "-nostdin", "-v", "warning", "-re", "-stream_loop", "-1", "-i", file,
		"-c", "copy", "-strict", "experimental", "-f", "rtsp", "-rtsp_transport", "tcp",
		"rtsp://"+n.Front.RTSPAddr().String()+target))
}

// A lossyLine relays UDP to an edge with a delay of 20 ms each way, and drops a share of the packets in both
// directions.
type lossyLine struct {
	*net.UDPConn
	percent atomic.Int32
}

func listenLossy(t testing.TB) *lossyLine {
	c, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	proxytest.Must(t, err)
	return &lossyLine{UDPConn: c}
}

// run relays between the edge and each client, through a socket per client.
func (l *lossyLine) run(ctx context.Context, to net.Addr) {
	type packet struct {
		data []byte
		from *net.UDPConn
		to   net.Addr
		due  time.Time
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	queue := make(chan packet, 4096)
	read := func(c *net.UDPConn, route func(from net.Addr) (*net.UDPConn, net.Addr)) {
		defer context.AfterFunc(ctx, func() { c.Close() })()
		c.SetReadBuffer(4 << 20)
		for {
			buf := make([]byte, 1500)
			n, from, err := c.ReadFrom(buf)
			if err != nil {
				return
			}
			if out, to := route(from); rand.Int32N(100) >= l.percent.Load() && len(queue) < cap(queue)/2 {
				queue <- packet{buf[:n], out, to, time.Now().Add(20 * time.Millisecond)}
			}
		}
	}
	sockets := map[string]*net.UDPConn{} // by client
	wg.Go(func() {
		read(l.UDPConn, func(client net.Addr) (*net.UDPConn, net.Addr) {
			if sockets[client.String()] == nil {
				c, _ := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
				sockets[client.String()] = c
				wg.Go(func() { read(c, func(net.Addr) (*net.UDPConn, net.Addr) { return l.UDPConn, client }) })
			}
			return sockets[client.String()], to
		})
	})
	for {
		select {
		case <-ctx.Done():
			return
		case p := <-queue:
			harness.SleepUntil(ctx, p.due)
			p.from.WriteTo(p.data, p.to)
		}
	}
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

// TestWebRTCFigures measures the figures of docs/performance.md.
func TestWebRTCFigures(t *testing.T) {
	if !*measureWebRTC {
		t.Skip("run with -args -webrtc")
	}
	for name, measure := range map[string]func(*testing.T){
		"join": measureJoin, "loss": measureLoss, "publish": measurePublish, "codecs": measureCodecs,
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

// measureJoin also kills the source under a viewer, and looks at the player page.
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
	primary.Kill()
	after := b.awaitWHEP(r.Video.FramesDecoded + 100)
	t.Logf("failover: longest freeze %.0f ms; %+v", after.longestGap(len(r.Frames)-1), after.Video)
	b.navigate(base + "/in/cam/")
	b.waitUntil(isLive + " && document.querySelector('video').srcObject")
	b.eval("document.getElementById('info').click(), true", new(bool))
	b.wait(2500 * time.Millisecond)
	b.screenshot("webrtc-player")
	b.navigate(base + harness.LivePath + "/")
	b.waitUntil(isLive)
	b.eval("document.getElementById('info').click(), true", new(bool))
	b.waitUntil("/AAC audio is not supported/.test(document.getElementById('figures').textContent)")
	b.screenshot("webrtc-fallback")
}

// watchArrivals records when an RTSP viewer first sees each video timestamp, in Unix milliseconds.
func watchArrivals(t testing.TB, url string) *sync.Map {
	arrivals := new(sync.Map)
	c, err := rtspclient.Open(t.Context(), rtspclient.Options{URL: url, Transport: "tcp", OnPacket: func(i int, p []byte) {
		if i == 0 {
			arrivals.LoadOrStore(rtp.Timestamp(p), float64(time.Now().UnixMilli()))
		}
	}})
	proxytest.Must(t, err)
	proxytest.Go(t, func(ctx context.Context) { c.Run(ctx) })
	return arrivals
}

// measureLoss also checks that the player page falls back when the port is unreachable.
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
		gap, samples := r.longestGap(len(before.Frames)-1), r.Audio.TotalSamplesReceived-before.Audio.TotalSamplesReceived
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
	b.navigate(base + "/in/cam/")
	b.waitUntil(isLive + " && !document.querySelector('video').srcObject")
	var took float64
	b.eval("performance.now()", &took)
	t.Logf("with the port unreachable, the page plays after %.0f ms", took)
}

func measurePublish(t *testing.T) {
	n, base := startWebRTCNode(t)
	b := openTab(t, base+"/in/cam/publish", webrtcFlags...)
	b.waitUntil("navigator.mediaDevices && document.readyState === 'complete'")
	// The fake camera is too simple for 2 Mbit/s, so noise replaces it.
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
	b.publishCamera()
	var rates []struct{ At, Target, Sent float64 }
	b.eval(`(async () => {
		const rates = [];
		for (let last; performance.now() - began < 5500; await new Promise(done => setTimeout(done, 1000))) {
			const s = [...(await publisher.getStats()).values()].find(s => s.type === 'outbound-rtp' && s.kind === 'video');
			if (last) rates.push({at: performance.now() - began, target: s.targetBitrate / 1000,
				sent: 8 * (s.bytesSent - last.bytesSent) / (s.timestamp - last.timestamp)});
			last = s;
		}
		return rates;
	})()`, &rates)
	t.Logf("ms, target and sent kbit/s: %.0f", rates)
	if !slices.ContainsFunc(rates, func(r struct{ At, Target, Sent float64 }) bool { return r.Sent >= 2000 }) {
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
	b.publishCamera()
	b.watchWHEP("whep")
	t.Logf("AV1: %+v", b.awaitWHEP(25).Video)
	b.waitUntil("peer.remoteDescription.sdp.includes('AV1')")
}
