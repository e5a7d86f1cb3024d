//go:build e2e

package media

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"weir/admission"
	"weir/cmd/weir/internal/harness"
	"weir/proxy/format/rtp"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

const publishKeys = "k1 0123456789abcdef0123456789abcdef"

// A publishEdge accepts publishers with a token below /live/, where anyone may watch.
type publishEdge struct {
	rtsp, rtsps, http, admin string // URLs without a path
	token                    string // as a query
}

// startPublishEdge starts an edge, and fails the test if the token appears in its logs or its status.
func startPublishEdge(t *testing.T, flags ...string) publishEdge {
	dir := t.TempDir()
	proxytest.Must(t, harness.WriteKeyPair(dir, "edge"))
	token, err := admission.Sign([]byte(publishKeys), "",
		admission.Claim{Path: "/", Until: time.Now().Add(time.Hour), Publish: true})
	proxytest.Must(t, err)
	core, logs := observer.New(zap.DebugLevel)
	n := harness.RunNode(t, zap.New(core), append([]string{
		"-publish", "/live/", "-admission.anonymous", "/live/",
		"-admission.keys", proxytest.File(t, "keys", []byte(publishKeys)), "-admission.shed-cpu", "0",
		"-rtsp", "127.0.0.1:0", "-rtsps", "127.0.0.1:0", "-http", "127.0.0.1:0", "-admin", "127.0.0.1:0",
		"-tls.cert", filepath.Join(dir, "cert.pem"), "-tls.key", filepath.Join(dir, "key.pem"),
		"-splitter.udp", "127.0.0.1:0", "-splitter.write-timeout", "1m", "-splitter.reconnect-timeout", "10m",
		"-splitter.timeout", "1m", "-request-timeout", "1m",
	}, flags...)...)
	e := publishEdge{
		"rtsp://" + n.Front.RTSPAddr().String(), "rtsps://" + n.Front.RTSPSAddr().String(),
		"http://" + n.Front.HTTPAddr().String(), "http://" + n.Admin.Addr().String(), "?token=" + token,
	}
	t.Cleanup(func() {
		text := fmt.Sprint(logs.All())
		if t.Failed() {
			t.Log(strings.ReplaceAll(text, "}]}", "}]}\n"))
		}
		for _, p := range n.Parts {
			text += fmt.Sprintf("%+v", p.Part.Status())
		}
		if strings.Contains(text, token) {
			t.Error("the token is in the log or the status")
		}
	})
	return e
}

// waitFor waits until a response of the admin API contains text.
func (e publishEdge) waitFor(t testing.TB, path, text string) {
	t.Helper()
	proxytest.WaitFor(t, path+" has "+text, func() bool {
		ok, _ := harness.ResponseContains(e.admin+path, "200", text)
		return ok
	})
}

// describe returns the SDP of a path in lower case, or "" if the edge refuses it or closes the connection.
func (e publishEdge) describe(t testing.TB, path string) string {
	p := proxytest.Dial(t, e.rtsp+path)
	defer p.Conn.Close()
	if res := p.Try("DESCRIBE", ""); res != nil && res.Code == 200 {
		return strings.ToLower(string(res.Body))
	}
	return ""
}

// ffmpeg and GStreamer publish over each transport, and their video and audio come out as RTSP and MP4.
//
//e2e:batched
func TestEncodersPublishOverRTSP(t *testing.T) {
	t.Parallel()
	harness.NeedPlayer(t, "gst-launch-1.0")
	if exec.Command("gst-inspect-1.0", "--exists", "rtspclientsink").Run() != nil {
		proxytest.Missing(t, "rtspclientsink", "gstreamer1.0-rtsp")
	}
	dir := t.TempDir()
	harness.RunFFmpeg(t, dir, "-stream_loop", "15", "-i", harness.ClipPath(), "-c", "copy", "clip.mp4")
	const (
		ffmpeg    = "ffmpeg -nostdin -v warning -re -i clip.mp4 -c copy -f rtsp -rtsp_transport %s %s"
		gstreamer = "gst-launch-1.0 -q rtspclientsink name=out latency=100 protocols=%s location=%s " +
			"filesrc location=clip.mp4 ! qtdemux name=in in.audio_0 ! queue ! out. in.video_0 ! queue ! out."
	)
	e := startPublishEdge(t)
	for name, c := range map[string]struct{ command, transport, server string }{
		"ffmpeg-tcp": {ffmpeg, "tcp", e.rtsp}, "ffmpeg-udp": {ffmpeg, "udp", e.rtsp},
		"ffmpeg-tls":    {ffmpeg, "tcp", e.rtsps},
		"gstreamer-tcp": {gstreamer, "tcp", e.rtsp}, "gstreamer-udp": {gstreamer, "udp", e.rtsp},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			defer harness.AcquirePlayerSlot()()
			path := "/live/" + name
			args := strings.Fields(fmt.Sprintf(c.command, c.transport, c.server+path+e.token))
			cmd := exec.Command(args[0], args[1:]...)
			cmd.Dir = dir
			encoder := proxytest.Start(t, cmd)
			proxytest.WaitFor(t, "the publisher is active", func() bool {
				ok, _ := harness.ResponseContains(e.admin+"/api/v1/publishers?path="+path, "200", `"active"`)
				return ok || encoder.HasExited()
			})
			out, err := exec.Command("ffmpeg", "-nostdin", "-v", "error", "-analyzeduration", "500000", "-i",
				e.http+path+"/live.mp4", "-t", "1", "-f", "framecrc", "-").CombinedOutput()
			if frames := harness.CountFrames(out); err != nil || frames["0"] < 10 || frames["1"] < 10 {
				t.Fatalf("decoded %v frames: %v\n%.500s\nencoder: %s", frames, err, out, encoder.Output())
			}
		})
	}
}

func TestRecordSignaling(t *testing.T) {
	t.Parallel()
	e := startPublishEdge(t, "-source", "/live/camera=rtsp://"+proxytest.ClosedAddr(t))
	refused := func(target, sdp string, code int, text string) {
		t.Helper()
		if res := edgetest.Announce(proxytest.Dial(t, e.rtsp+target), sdp); res.Code != code ||
			!strings.Contains(res.Phrase, text) {
			t.Errorf("%s: %d %s, want %d with %q", target, res.Code, res.Phrase, code, text)
		}
	}
	refused("/live/a", proxytest.SDPVideoAudio, 401, "")
	refused("/other"+e.token, proxytest.SDPVideoAudio, 405, "-publish")
	refused("/live/camera"+e.token, proxytest.SDPVideoAudio, 405, "#fallback")
	refused("/live/a"+e.token, "hello", 400, "SDP")
	proxytest.Dial(t, e.rtsp+"/live/a").Request(404, "DESCRIBE", "")

	p := proxytest.Dial(t, e.rtsp+"/live/a"+e.token)
	if got := p.Request(200, "OPTIONS", "").Header.Get("Public"); !strings.Contains(got, "ANNOUNCE, RECORD") {
		t.Errorf("Public: %s", got)
	}
	if res := edgetest.Announce(p, proxytest.SDPVideoAudio); res.Code != 200 {
		t.Fatal(res.Code, res.Phrase)
	}
	p.Request(455, "RECORD", "")
	p.Request(455, "DESCRIBE", "")
	p.Request(404, "SETUP", "/trackID=7", "Transport", "RTP/AVP/TCP")
	p.Request(461, "SETUP", "/trackID=0", "Transport", "RTP/AVP;multicast,RTP/SAVP/TCP,RTP/AVP")
	setup := p.SaveSession(p.Request(200, "SETUP", "/trackID=0", "Transport", "RTP/AVP;client_port=9-10;mode=receive"))
	p.Request(455, "SETUP", "/trackID=0", "Transport", "RTP/AVP/TCP")
	p.Session += ";timeout=60"
	p.Request(200, "RECORD", "") // the audio track is never set up

	// Packets count if they come from the publisher's host, at any port, and are put in order.
	_, ports, _ := strings.Cut(setup.Header.Get("Transport"), "server_port=")
	port, _, _ := strings.Cut(ports, "-")
	own, err := net.Dial("udp", "127.0.0.1:"+port)
	proxytest.Must(t, err)
	defer own.Close()
	other, err := (&net.Dialer{LocalAddr: &net.UDPAddr{IP: net.ParseIP(proxytest.Host())}}).Dial("udp",
		own.RemoteAddr().String())
	proxytest.Must(t, err)
	defer other.Close()
	var held []byte
	camera := proxytest.NewCamera(func(track int, pkt []byte, _ time.Time) {
		switch {
		case track != 0:
		case rtp.Seq(pkt)%2 == 1:
			held = pkt
		default:
			header := pkt[:rtp.HeaderLen:rtp.HeaderLen]
			other.Write(append(header, 0x65, 'x'))           //nolint:errcheck // UDP may drop it anyway
			own.Write(append(header, make([]byte, 9000)...)) //nolint:errcheck // too large
			own.Write(pkt)                                   //nolint:errcheck // UDP may drop it anyway
			own.Write(held)                                  //nolint:errcheck // likewise
		}
	})
	proxytest.Go(t, func(ctx context.Context) { edgetest.SendMarked(ctx, camera, 'p') })
	e.waitFor(t, "/api/v1/publishers", `"active"`)
	w := edgetest.Watch(t, e.rtsp+"/live/a", "tcp")
	edgetest.WaitForPackets(t, []*edgetest.Watcher{w}, 0, 10)
	got := w.Received(0)
	for i, pkt := range got[1:] {
		if pkt.Head[1] != 'p' || int16(pkt.Seq-got[i].Seq) <= 0 {
			t.Fatalf("packet %+v follows %+v", pkt, got[i])
		}
	}
	if n := len(w.SDP().Media); n != 1 {
		t.Errorf("viewers get %d tracks", n)
	}
	p.Request(200, "TEARDOWN", "")
	p.WantEnd()
	e.waitFor(t, "/api/v1/events/recent", "the publisher sent TEARDOWN")
}

// A publisher takes a viewer slot but none of its stream's, and a ban disconnects it.
func TestPublisherLimitsAndBans(t *testing.T) {
	t.Parallel()
	e := startPublishEdge(t, "-admission.per-stream", "1", "-admission.max-viewers", "2")
	encoder := edgetest.Publish(t, e.rtsp+"/live/a"+e.token, 'p')
	e.waitFor(t, "/api/v1/publishers", `"active"`)
	edgetest.WaitForMark(t, 'p', edgetest.Watch(t, e.rtsp+"/live/a", "tcp"))
	if res := edgetest.Announce(proxytest.Dial(t, e.rtsp+"/live/b"+e.token), proxytest.SDPVideoAudio); res.Code != 453 {
		t.Errorf("a publisher beyond the limit got %d %s", res.Code, res.Phrase)
	}
	e.waitFor(t, "/metrics", `weir_publish_publishers{protocol="rtsp",role="primary"} 1`)
	req, err := http.NewRequest(http.MethodPut, e.admin+"/api/v1/bans/127.0.0.1", nil)
	proxytest.Must(t, err)
	res, err := http.DefaultClient.Do(req)
	proxytest.Must(t, err)
	res.Body.Close()
	encoder.WantEnd()
}

// A publisher displaces the stream and the files that origins have at its path, and they return when it leaves.
func TestPublisherWinsOverOrigins(t *testing.T) {
	t.Parallel()
	files := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, "a file")
	}))
	t.Cleanup(files.Close)
	e := startPublishEdge(t, "-origin", edgetest.Origin(t, origintest.Options{}).URL(), "-origin", files.URL)
	want := func(text, encoding string) {
		t.Helper()
		proxytest.WaitFor(t, "the stream has "+encoding, func() bool {
			ok, _ := harness.ResponseContains(e.http+harness.LivePath+"/", "200", text)
			return ok && strings.Contains(e.describe(t, harness.LivePath), encoding)
		})
	}
	want("a file", "mpeg4-generic")
	encoder := edgetest.Publish(t, e.rtsp+harness.LivePath+e.token, 'p')
	want("<video", "opus")
	encoder.Conn.Close()
	want("a file", "mpeg4-generic")
}

// The primary and the backup publish at two edges, and viewers at those and a third stay through every switch.
//
//e2e:batched
func TestBackupAtAnotherEdge(t *testing.T) {
	t.Parallel()
	key, seed := proxytest.File(t, "key", []byte(strings.Repeat("ab", 32))), proxytest.Host()+harness.GossipPort
	var edges []publishEdge
	for i, listen := range []string{seed, "127.0.0.1:0", "127.0.0.1:0"} {
		edges = append(edges, startPublishEdge(t, "-cluster.listen", listen, "-cluster.join", seed, "-cluster.name",
			fmt.Sprint("edge", i), "-cluster.key-file", key, "-splitter.failback", "100ms"))
	}
	publish := func(e publishEdge, query string, mark byte) *edgetest.Encoder {
		return edgetest.Publish(t, e.rtsp+"/live/a"+e.token+query, mark)
	}
	primary := publish(edges[0], "", 'p')
	publish(edges[1], "&backup=1", 'b')
	var viewers []*edgetest.Watcher
	for _, e := range edges {
		proxytest.WaitFor(t, "the stream is known", func() bool { return e.describe(t, "/live/a") != "" })
		viewers = append(viewers, edgetest.Watch(t, e.rtsp+"/live/a", "tcp"))
	}
	edgetest.WaitForMark(t, 'p', viewers...)
	edges[1].waitFor(t, "/api/v1/publishers", `"standby"`)
	failOver := func(how string, fail func(), limit time.Duration) {
		began := time.Now()
		fail()
		edgetest.WaitForMark(t, 'b', viewers...)
		took := time.Since(began)
		t.Logf("video resumed %v after the primary was %s", took, how)
		if *harness.Strict && took > limit {
			t.Errorf("want at most %v", limit)
		}
	}
	failOver("killed", func() { primary.Conn.Close() }, 500*time.Millisecond)
	primary = publish(edges[2], "", 'q')
	edgetest.WaitForMark(t, 'q', viewers...)
	// Viewers have seen the backup's last keyframe, so they wait for its next one.
	failOver("frozen just after its return", primary.Freeze, 2*time.Second)
	primary = publish(edges[0], "", 'r')
	edgetest.WaitForMark(t, 'r', viewers...)
	edgetest.WaitForPackets(t, viewers, 0, 50) // a GOP
	failOver("frozen", primary.Freeze, 1500*time.Millisecond)
}
