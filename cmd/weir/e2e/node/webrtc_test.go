//go:build e2e

package node

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/pion/rtcp"
	"go.uber.org/zap"
	"golang.org/x/crypto/bcrypt"

	"weir/admission"
	"weir/cmd/weir/internal/command/edge"
	"weir/cmd/weir/internal/command/load"
	"weir/cmd/weir/internal/command/load/rtcclient"
	"weir/cmd/weir/internal/harness"
	"weir/proxy"
	"weir/proxy/format/dtlssrtp"
	"weir/proxy/format/rtp"
	"weir/proxy/monitor/stream"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// busyMachineFlags keep an edge from refusing or disconnecting peers when the machine is overloaded or pauses.
var busyMachineFlags = []string{
	"-origin.timeout", "1m", "-request-timeout", "1m", "-splitter.timeout", "1m", "-splitter.write-timeout", "1m",
	"-splitter.reconnect-timeout", "5m", "-admission.shed-cpu", "0",
}

var webrtcFlags = slices.Concat(busyMachineFlags, []string{
	"-http", "127.0.0.1:0", "-webrtc", "127.0.0.1:0", "-publish", "/in/", "-drain.delay", "0s", "-drain.timeout", "1s",
})

func startWebRTC(t testing.TB, more ...string) (n *edge.Node, base string) {
	n, _ = harness.StartEdge(t, slices.Concat(webrtcFlags, more)...)
	return n, "http://" + n.Front.HTTPAddr().String()
}

var oneShot = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}

// An rtcPeer is a WHEP or WHIP client that records what it receives.
type rtcPeer struct {
	*rtcclient.Client

	mu        sync.Mutex
	video     [][]byte
	audio     int
	encrypted map[packetID][]byte
	resent    int        // duplicates
	reused    []packetID // duplicates that differ from the original
	feedback  []rtcp.Packet
}

// A packetID determines the SRTP nonce of a packet. No test runs until sequence numbers repeat.
type packetID struct {
	ssrc uint32
	seq  uint16
}

func (p *rtcPeer) record(encrypted, plain []byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if dtlssrtp.KindOf(encrypted) == dtlssrtp.RTP {
		id := packetID{rtp.SSRC(encrypted), rtp.Seq(encrypted)}
		if original, ok := p.encrypted[id]; !ok {
			p.encrypted[id] = bytes.Clone(encrypted)
		} else if p.resent++; !bytes.Equal(original, encrypted) {
			p.reused = append(p.reused, id)
		}
	}
	switch {
	case plain == nil:
	case dtlssrtp.KindOf(plain) == dtlssrtp.RTCP:
		packets, _ := rtcp.Unmarshal(bytes.Clone(plain))
		p.feedback = append(p.feedback, packets...)
	case rtcclient.Encodings[plain[1]&0x7f] != "":
		p.video = append(p.video, bytes.Clone(plain))
	default:
		p.audio++
	}
}

// await waits for a condition, which runs with p.mu held.
func (p *rtcPeer) await(t testing.TB, what string, cond func() bool) {
	t.Helper()
	proxytest.WaitFor(t, what, func() bool {
		proxytest.Must(t, context.Cause(p.Context()))
		p.mu.Lock()
		defer p.mu.Unlock()
		return cond()
	})
}

// awaitRetransmission requests the newest video packet and the 16 before it, until one arrives again.
func (p *rtcPeer) awaitRetransmission(t testing.TB) {
	t.Helper()
	before := -1
	p.await(t, "a retransmission", func() bool {
		if before < 0 {
			before = p.resent
		}
		last := p.video[len(p.video)-1]
		p.send(&rtcp.TransportLayerNack{
			MediaSSRC: rtp.SSRC(last), Nacks: []rtcp.NackPair{{PacketID: rtp.Seq(last) - 16, LostPackets: 0xffff}},
		})
		return p.resent > before
	})
}

// wantNoRestart sends a PLI, and checks that the edge does not start the video again.
func (p *rtcPeer) wantNoRestart(t testing.TB, n *edge.Node) {
	t.Helper()
	p.mu.Lock()
	p.send(&rtcp.PictureLossIndication{MediaSSRC: rtp.SSRC(p.video[0])})
	p.mu.Unlock()
	p.awaitRetransmission(t) // the edge has handled the PLI by then
	restarts, err := harness.Metric(n.Admin.Addr().String(), "weir_webrtc_restarts_total")
	if restarts != 0 || err != nil {
		t.Errorf("%v restarts after a PLI; %v", restarts, err)
	}
}

// awaitMoreVideo waits for more packets than are usually in flight.
func awaitMoreVideo(t testing.TB, viewers ...*rtcPeer) {
	t.Helper()
	var before []int
	for _, p := range viewers {
		p.mu.Lock()
		before = append(before, len(p.video))
		p.mu.Unlock()
	}
	for i, p := range viewers {
		p.await(t, "more video", func() bool { return len(p.video) > before[i]+20 })
	}
}

func (p *rtcPeer) awaitEnd(t testing.TB) {
	t.Helper()
	proxytest.WaitFor(t, "the edge to close the session", func() bool { return p.Context().Err() != nil })
}

func (p *rtcPeer) send(feedback rtcp.Packet) {
	b, _ := feedback.Marshal()
	p.Write(b)
}

// sendOffer creates a session until the test ends. The test fails if the edge uses a nonce for two different packets.
func sendOffer(t testing.TB, o rtcclient.Options) (p *rtcPeer, err error) {
	p = &rtcPeer{encrypted: map[packetID][]byte{}}
	o.HTTP, o.OnPacket, o.Publish = cmp.Or(o.HTTP, oneShot), p.record, strings.Contains(o.URL, "/whip")
	o.Network = cmp.Or(o.Network, "udp")
	if p.Client, err = rtcclient.Offer(t.Context(), o); err == nil {
		t.Cleanup(func() {
			if p.Close(); len(p.reused) > 0 {
				t.Errorf("different packets had the same SSRC and sequence number: %v", p.reused)
			}
		})
	}
	return p, err
}

// connectPeer waits until the offer is accepted, and connects.
func connectPeer(t testing.TB, o rtcclient.Options) (p *rtcPeer) {
	t.Helper()
	proxytest.WaitFor(t, "an answer from "+o.URL, func() bool {
		var err error
		p, err = sendOffer(t, o)
		return err == nil
	})
	p.connect(t)
	return p
}

func (p *rtcPeer) connect(t testing.TB) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), proxytest.Timeout)
	defer cancel()
	proxytest.Must(t, p.Connect(ctx))
}

// publishCamera publishes until stop is called. Each slice ends with mark. It sends a keyframe only when it is asked.
func publishCamera(t testing.TB, o rtcclient.Options, mark byte) (p *rtcPeer, stop func()) {
	p = connectPeer(t, o)
	camera := proxytest.NewCamera(func(track int, pkt []byte, _ time.Time) {
		pkt[11] += byte(track) // an SSRC for each
		p.Write(pkt)
	})
	return p, proxytest.Go(t, func(ctx context.Context) {
		for served := -1; proxy.Sleep(ctx, 40*time.Millisecond); {
			p.mu.Lock()
			requests := countOf[*rtcp.PictureLossIndication](p.feedback)
			p.mu.Unlock()
			camera.TS[0], camera.TS[1] = camera.TS[0]+3600, camera.TS[1]+1920
			slice := []byte{0x41, 0x9a, mark}
			if requests > served {
				camera.Send(0, time.Time{}, false, 0x67, 0x42, 0xc0, 0x0a, 0xda, 0x79) // 16x16
				camera.Send(0, time.Time{}, false, 0x68, 0xcb)
				served, slice = requests, []byte{0x65, 0x88, mark}
			}
			camera.Send(0, time.Time{}, true, slice...)
			camera.Send(1, time.Time{}, false, 0xfc, 0xff, 0xfe)
		}
	})
}

func countOf[T rtcp.Packet](packets []rtcp.Packet) (n int) {
	for _, p := range packets {
		if _, ok := p.(T); ok {
			n++
		}
	}
	return n
}

func (p *rtcPeer) awaitCamera(t testing.TB, mark byte) {
	t.Helper()
	p.await(t, "video and audio", func() bool {
		return p.audio > 0 && slices.ContainsFunc(p.video, func(pkt []byte) bool { return pkt[len(pkt)-1] == mark })
	})
}

// exchange sends a request, and checks the status of the response.
func exchange(t testing.TB, status int, method, url, body string, header ...string) (http.Header, string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	proxytest.Must(t, err)
	for pair := range slices.Chunk(header, 2) {
		req.Header.Set(pair[0], pair[1])
	}
	res, err := oneShot.Do(req)
	proxytest.Must(t, err)
	defer res.Body.Close()
	if body = proxytest.ReadAll(t, res.Body); res.StatusCode != status {
		t.Errorf("%s %s: status %d, want %d: %.200s", method, url, res.StatusCode, status, body)
	}
	return res.Header, body
}

func wantText(t testing.TB, got string, parts ...string) {
	t.Helper()
	for _, want := range parts {
		if !strings.Contains(got, want) {
			t.Errorf("got %q, want %q in it", got, want)
		}
	}
}

// The origin has H.264 with its parameter sets in the SDP, and AAC. A wildcard listener could take a port that another
// test has reserved, so TestCommandsOfManual covers that in a network namespace.
func TestWHEP(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ network, listen string }{
		{"udp", "127.0.0.1:0"}, {"tcp", "127.0.0.1:0"}, {"udp", "[::1]:0"},
	} {
		t.Run(c.network+c.listen, func(t *testing.T) {
			t.Parallel()
			if l, err := net.ListenPacket("udp", c.listen); err != nil {
				t.Skip(err)
			} else {
				l.Close()
			}
			n, base := startWebRTC(t, "-webrtc", c.listen)
			p := connectPeer(t, rtcclient.Options{URL: base + harness.LivePath + "/whep", Network: c.network})
			const warning = "the AAC audio is not supported in WebRTC"
			wantText(t, p.Response.Header.Get("Weir-Warning"), warning)
			status, _ := json.Marshal(harness.OnlyFeed(n))
			wantText(t, string(status), warning)
			p.await(t, "a keyframe after its SPS, and a sender report", func() bool {
				isKey := func(pkt []byte) bool { return rtp.H264.IsKey(rtp.Payload(pkt)) }
				hasSets := func(pkt []byte) bool { return rtp.H264.HasParameterSets(rtp.Payload(pkt)) }
				return slices.ContainsFunc(p.video, isKey) && slices.ContainsFunc(p.video, hasSets) &&
					countOf[*rtcp.SenderReport](p.feedback) > 0
			})
			p.awaitRetransmission(t)
			p.wantNoRestart(t, n)
			exchange(t, 200, "DELETE", p.Location().String(), "")
			exchange(t, 404, "GET", p.Location().String(), "")
			exchange(t, 200, "DELETE", p.Location().String(), "")
			if c.network == "tcp" { // the one datagram of a DTLS alert may be lost
				p.awaitEnd(t)
			}
		})
	}
}

func TestWHIPFailover(t *testing.T) {
	t.Parallel()
	n, base := startWebRTC(t)
	primary, stop := publishCamera(t, rtcclient.Options{URL: base + "/in/cam/whip"}, 0xaa)
	var viewers []*rtcPeer
	for range 50 {
		viewers = append(viewers, connectPeer(t, rtcclient.Options{URL: base + "/in/cam/whep"}))
	}
	for _, v := range viewers {
		v.awaitCamera(t, 0xaa)
	}
	edgetest.WaitForPackets(t,
		[]*edgetest.Watcher{edgetest.Watch(t, "rtsp://"+n.Front.RTSPAddr().String()+"/in/cam", "tcp")}, 1, 1)
	primary.await(t, "feedback", func() bool {
		return countOf[*rtcp.ReceiverEstimatedMaximumBitrate](primary.feedback) > 0 &&
			countOf[*rtcp.ReceiverReport](primary.feedback) > 0 &&
			countOf[*rtcp.PictureLossIndication](primary.feedback) > 0
	})
	publishCamera(t, rtcclient.Options{URL: base + "/in/cam/whip?backup=1", Passive: true, Network: "tcp"}, 0xbb)
	stop()
	for _, v := range viewers {
		v.awaitCamera(t, 0xbb)
	}
	viewers[0].awaitRetransmission(t)
	viewers[0].wantNoRestart(t, n)
}

func TestWHEPSurvivesLossOfSource(t *testing.T) {
	t.Parallel()
	primary, backup := edgetest.Origin(t, origintest.Options{}), edgetest.Origin(t, origintest.Options{})
	config := fmt.Appendf(nil, "source:\n  /cam: [%s%s, %s%[2]s]\n", primary.URL(), harness.LivePath, backup.URL())
	_, base := startWebRTC(t, "-config", proxytest.File(t, "weir.yaml", config))
	var viewers []*rtcPeer
	for range 50 {
		viewers = append(viewers, connectPeer(t, rtcclient.Options{URL: base + "/cam/whep"}))
	}
	awaitMoreVideo(t, viewers...)
	primary.Die()
	proxytest.WaitFor(t, "a pull from the backup", func() bool { return backup.Counts().Playing > 0 })
	awaitMoreVideo(t, viewers...)
}

// Edge a has the primary publisher, and b the backup. Both have viewers of that stream, and of a pulled one.
func TestWebRTCInCluster(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	key, seed := proxytest.File(t, "key", bytes.Repeat([]byte("ab"), 32)), proxytest.Host()+harness.GossipPort
	start := func(name, listen string) (base string) {
		n := harness.StartNode(t, slices.Concat(webrtcFlags, []string{
			"-origin", origin.URL(),
			"-cluster.listen", listen, "-cluster.join", seed, "-cluster.name", name, "-cluster.key-file", key,
		})...)
		return "http://" + n.Front.HTTPAddr().String()
	}
	a, b := start("a", seed), start("b", "127.0.0.1:0")
	watch := func(path string) []*rtcPeer {
		return []*rtcPeer{
			connectPeer(t, rtcclient.Options{URL: a + path + "/whep"}),
			connectPeer(t, rtcclient.Options{URL: b + path + "/whep"}),
		}
	}
	primary, stop := publishCamera(t, rtcclient.Options{URL: a + "/in/cam/whip"}, 0xaa)
	viewers := watch("/in/cam")
	for _, v := range viewers {
		v.awaitCamera(t, 0xaa)
	}
	awaitMoreVideo(t, watch(harness.LivePath)...)
	proxytest.WaitFor(t, "one pull for both edges", func() bool { return origin.Counts().Playing == 1 })

	publishCamera(t, rtcclient.Options{URL: b + "/in/cam/whip?backup=1"}, 0xbb)
	stop()
	primary.Close()
	for _, v := range viewers {
		v.awaitCamera(t, 0xbb)
	}
}

func TestWHIPRequestsLostPackets(t *testing.T) {
	t.Parallel()
	_, base := startWebRTC(t)
	p := connectPeer(t, rtcclient.Options{URL: base + "/in/cam/whip"})
	camera := proxytest.NewCamera(func(_ int, pkt []byte, _ time.Time) { p.Write(pkt) })
	p.await(t, "a NACK", func() bool {
		camera.Seq[0]++
		camera.SendFrame(true, 1, time.Time{})
		return countOf[*rtcp.TransportLayerNack](p.feedback) > 0
	})
}

func TestWebRTCSignaling(t *testing.T) {
	t.Parallel()
	n, base := startWebRTC(t, "-webrtc.address", "127.0.0.1:9", "-webrtc.ice-server", "stun:127.0.0.1:9")
	whep := base + harness.LivePath + "/whep"
	p, err := sendOffer(t, rtcclient.Options{URL: whep})
	proxytest.Must(t, err)
	wantText(t, p.Answer, " udp 2130706431 127.0.0.1 9 typ host")
	wantText(t, p.Response.Header.Get("Link"), `<stun:127.0.0.1:9>; rel="ice-server"`)
	wantText(t, p.Response.Header.Get("Access-Control-Expose-Headers"), "Location", "ETag", "Link")
	session, tag := p.Location().String(), p.Response.Header.Get("ETag")
	for url, method := range map[string]string{whep: "POST", base + "/in/cam/whip": "POST", session: "PATCH"} {
		h, _ := exchange(t, 204, "OPTIONS", url, "", "Origin", "http://localhost",
			"Access-Control-Request-Method", method, "Access-Control-Request-Headers", "authorization")
		wantText(t, h.Get("Access-Control-Allow-Methods"), method)
		wantText(t, h.Get("Access-Control-Allow-Headers"), "authorization")
	}
	patch := func(status int, match, body string) (http.Header, string) {
		return exchange(t, status, "PATCH", session, body, "If-Match", match,
			"Content-Type", "application/trickle-ice-sdpfrag")
	}
	patch(204, tag, "a=end-of-candidates\r\n")
	patch(400, "*", "a=ice-ufrag:next\r\n")
	h, body := patch(200, "*", "a=ice-ufrag:next\r\na=ice-pwd:0123456789012345678901\r\n")
	wantText(t, body, "a=ice-ufrag:"+strings.Trim(h.Get("ETag"), `"`), "a=candidate:")
	patch(412, tag, "a=end-of-candidates\r\n")

	exchange(t, 415, "POST", whep, "v=0", "Content-Type", "text/plain")
	exchange(t, 400, "POST", whep, "hello", "Content-Type", "application/sdp")
	exchange(t, 413, "POST", whep, strings.Repeat("a", 65<<10), "Content-Type", "application/sdp")
	exchange(t, 404, "POST", base+"/none/whep", "v=0", "Content-Type", "application/sdp")
	_, body = exchange(t, 405, "POST", base+"/none/whip", "v=0", "Content-Type", "application/sdp")
	wantText(t, body, "-publish")
	h, _ = exchange(t, 204, "HEAD", whep, "")
	wantText(t, h.Get("Content-Type"), "application/sdp")
	h, _ = exchange(t, 204, "GET", whep, "")
	wantText(t, h.Get("Weir-Warning"), "AAC")
	_, body = exchange(t, 200, "GET", "http://"+n.Admin.Addr().String()+"/api/v1/streams"+harness.LivePath, "")
	wantText(t, body, whep)

	_, off := startWebRTC(t, "-webrtc", "")
	for _, path := range []string{harness.LivePath + "/whep", "/in/cam/whip", "/in/cam/publish"} {
		exchange(t, 404, "GET", off+path, "")
	}
}

func TestWebRTCErrorsAllowCORS(t *testing.T) {
	t.Parallel()
	origin := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(origin.Close)
	for _, flags := range [][]string{nil, {"-origin", origin.URL}} {
		_, base := startWebRTC(t, flags...)
		for _, c := range [][2]string{
			{"POST", "/in/cam/whep"}, {"GET", "/in/cam/whep"}, {"HEAD", "/none/whep"}, {"GET", "/none/whip"},
			{"PUT", "/in/cam/whep"}, {"PATCH", "/in/cam/weir-session=none"}, {"POST", "/in/cam/weir-session=none"},
		} {
			for range 2 { // the second response may come from the cache
				req, err := http.NewRequestWithContext(t.Context(), c[0], base+c[1], nil)
				proxytest.Must(t, err)
				req.Header.Set("Origin", "http://localhost")
				res, err := oneShot.Do(req)
				proxytest.Must(t, err)
				res.Body.Close()
				got := res.Header["Access-Control-Allow-Origin"]
				if res.StatusCode < 400 || !slices.Equal(got, []string{"*"}) {
					t.Errorf("%s with %v: status %d for the origins %q", c, flags, res.StatusCode, got)
				}
			}
		}
	}
}

// editOffer returns a client that replaces a regular expression in its offers, with text of the same length.
func editOffer(pattern, text string) *http.Client {
	return &http.Client{Transport: offerEditor{regexp.MustCompile(pattern), text}}
}

type offerEditor struct {
	pattern *regexp.Regexp
	text    string
}

func (e offerEditor) RoundTrip(r *http.Request) (*http.Response, error) {
	offer, _ := io.ReadAll(r.Body)
	offer = e.pattern.ReplaceAll(offer, []byte(e.text))
	r = r.Clone(r.Context())
	r.Body = io.NopCloser(bytes.NewReader(offer))
	return oneShot.Transport.RoundTrip(r)
}

func TestWebRTCCertificateMustMatchTheOffer(t *testing.T) {
	t.Parallel()
	n, base := startWebRTC(t)
	otherFingerprint := "sha-256 " + strings.Repeat("00:", 31) + "00"
	for _, isPassive := range []bool{false, true} {
		c, err := rtcclient.Offer(t.Context(), rtcclient.Options{
			URL: base + harness.LivePath + "/whep", HTTP: editOffer(`sha-256 \S+`, otherFingerprint),
			Network: "tcp", Passive: isPassive, OnPacket: func(_, _ []byte) {},
		})
		proxytest.Must(t, err)
		t.Cleanup(c.Close)
		if c.Connect(t.Context()) == nil {
			t.Errorf("with setup:passive %v, the handshake has succeeded", isPassive)
		}
	}
	proxytest.WaitFor(t, "two failures to be counted", func() bool {
		failures, _ := harness.Metric(n.Admin.Addr().String(), `weir_webrtc_failures_total{stage="dtls"}`)
		return failures == 2
	})
}

func TestHTTPOriginWinsOverWebRTC(t *testing.T) {
	t.Parallel()
	var hasResource atomic.Bool
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		switch {
		case hasResource.Load() || r.URL.Path == "/":
			io.WriteString(w, "origin:"+string(body))
		case r.Method == http.MethodPost:
			w.WriteHeader(http.StatusMethodNotAllowed) // as nginx does
		default:
			w.WriteHeader(http.StatusNotFound)
		}
	}))
	t.Cleanup(origin.Close)
	_, base := startWebRTC(t, "-origin", origin.URL)
	connectPeer(t, rtcclient.Options{URL: base + "/in/cam/whip"})
	hasResource.Store(true)
	for _, path := range []string{"/other/whep", "/other/whip"} {
		_, body := exchange(t, 200, "POST", base+path, "offer", "Content-Type", "application/sdp")
		wantText(t, body, "origin:offer")
	}
	// Below a -publish path, the edge does not wait for a slow origin, and remembers the miss for that URL.
	i := 0
	proxytest.WaitFor(t, "the origin's response below a -publish path", func() bool {
		i++
		res, err := oneShot.Post(fmt.Sprintf("%s/in/%d/whip", base, i), "application/sdp", strings.NewReader("offer"))
		proxytest.Must(t, err)
		defer res.Body.Close()
		return proxytest.ReadAll(t, res.Body) == "origin:offer"
	})
}

func TestWebRTCAdmission(t *testing.T) {
	t.Parallel()
	g := &securedEdge{keys: []byte("k1 " + strings.Repeat("0123456789abcdef", 3) + "\n")}
	origin := httptest.NewServer(http.NotFoundHandler()) // the look at it must leave no slot taken
	t.Cleanup(origin.Close)
	_, base := startWebRTC(t, "-admission.keys", proxytest.File(t, "keys", g.keys), "-admission.per-stream", "1",
		"-origin", origin.URL)
	with := func(path, token string) rtcclient.Options {
		return rtcclient.Options{URL: base + path, Header: http.Header{"Authorization": {"Bearer " + token}}}
	}
	refused := func(o rtcclient.Options, status string) {
		t.Helper()
		if _, err := sendOffer(t, o); err == nil || !strings.Contains(err.Error(), "status "+status) {
			t.Errorf("%s: %v, want status %s", o.URL, err, status)
		}
	}
	read := g.sign(t, admission.Claim{Path: "/in/cam"})
	write := g.sign(t, admission.Claim{Path: "/in/cam", Publish: true})
	refused(rtcclient.Options{URL: base + "/in/cam/whip"}, "401")
	refused(with("/in/cam/whip", read), "403")
	refused(with("/in/other/whip", write), "403")
	exchange(t, 403, "GET", base+"/in/cam/publish?token="+read, "")
	publishCamera(t, with("/in/cam/whip", write), 0xaa)
	refused(with("/in/cam/whep", write), "403")
	refused(with("/a/cam/whep", read), "403")
	// These tokens are for other streams, whose paths are the URLs of this one.
	refused(with("/in/cam/whep", g.sign(t, admission.Claim{Path: "/in/cam/whep"})), "403")
	refused(with("/in/cam/whip?backup=1", g.sign(t, admission.Claim{Path: "/in/cam/whip", Publish: true})), "403")
	h, _ := exchange(t, 204, "OPTIONS", base+"/in/cam/whip", "", "Origin", "http://localhost",
		"Access-Control-Request-Method", "POST", "Access-Control-Request-Headers", "authorization")
	wantText(t, h.Get("Access-Control-Allow-Methods")+h.Get("Access-Control-Allow-Headers"), "POST", "authorization")

	first := connectPeer(t, with("/in/cam/whep", read))
	first.awaitCamera(t, 0xaa)
	refused(with("/in/cam/whep", read), "503")
	exchange(t, 200, "DELETE", first.Location().String(), "", "Authorization", "Bearer "+read)
	second := connectPeer(t, rtcclient.Options{URL: base + "/in/cam/whep?token=" + read})
	second.Close()
	connectPeer(t, with("/in/cam/whep", read)) // the DTLS alert has freed the slot
	exchange(t, 404, "GET", base+"/a/weir-session=none", "")
}

func TestWHIPWithPasswordAsToken(t *testing.T) {
	t.Parallel()
	hash, err := bcrypt.GenerateFromPassword([]byte("a:b"), bcrypt.MinCost)
	proxytest.Must(t, err)
	users := proxytest.File(t, "users", fmt.Appendf(nil, "anna:%s publish=/in/\n", hash))
	_, base := startWebRTC(t, "-admission.users", users)
	exchange(t, 401, "GET", base+"/in/cam/whip", "", "Authorization", "Bearer anna:wrong")
	header := http.Header{"Authorization": {"Bearer anna:a:b"}}
	connectPeer(t, rtcclient.Options{URL: base + "/in/cam/whip", Header: header})
}

func TestWebRTCHook(t *testing.T) {
	t.Parallel()
	hook := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var q struct{ Action, Path, Protocol, Token string }
		if json.NewDecoder(r.Body).Decode(&q); q.Path != "in/cam" || q.Protocol != "webrtc" || q.Token != q.Action {
			w.WriteHeader(http.StatusForbidden)
		}
	}))
	t.Cleanup(hook.Close)
	_, base := startWebRTC(t, "-admission.hook", hook.URL)
	publishCamera(t, rtcclient.Options{URL: base + "/in/cam/whip?token=publish"}, 0xaa)
	connectPeer(t, rtcclient.Options{URL: base + "/in/cam/whep?token=read"}).awaitCamera(t, 0xaa)
	if _, err := sendOffer(t, rtcclient.Options{URL: base + "/in/cam/whip?backup=1&token=read"}); err == nil {
		t.Error("a viewer may publish")
	}
}

func TestH265WhereOffered(t *testing.T) {
	t.Parallel()
	_, base := startWebRTC(t)
	const h265 = 98
	p := connectPeer(t, rtcclient.Options{URL: base + "/in/cam/whip", HTTP: editOffer("H264/", "H263/")})
	camera := proxytest.NewCamera(func(track int, pkt []byte, _ time.Time) {
		pkt[1], pkt[11] = pkt[1]&0x80|[]byte{h265, rtcclient.Opus}[track], pkt[11]+byte(track)
		p.Write(pkt)
	})
	proxytest.Go(t, func(ctx context.Context) {
		for proxy.Sleep(ctx, 40*time.Millisecond) {
			camera.TS[0], camera.TS[1] = camera.TS[0]+3600, camera.TS[1]+1920
			camera.Send(0, time.Time{}, true, 19<<1, 1, 0x80, 0xaa) // an IDR slice
			camera.Send(1, time.Time{}, false, 0xfc, 0xff, 0xfe)
		}
	})
	viewer := connectPeer(t, rtcclient.Options{URL: base + "/in/cam/whep"})
	wantText(t, viewer.Answer, "a=rtpmap:98 H265/90000")
	viewer.awaitCamera(t, 0xaa)
	viewer = connectPeer(t, rtcclient.Options{URL: base + "/in/cam/whep", HTTP: editOffer("H265/", "H263/")})
	wantText(t, viewer.Response.Header.Get("Weir-Warning"), "the offer has no H.265 video")
	viewer.await(t, "audio", func() bool { return viewer.audio > 0 })
}

func TestWHEPExplainsBFrames(t *testing.T) {
	t.Parallel()
	n, base := startWebRTC(t)
	p := connectPeer(t, rtcclient.Options{URL: base + "/in/cam/whip"})
	camera := proxytest.NewCamera(func(_ int, pkt []byte, _ time.Time) { p.Write(pkt) })
	const warning = "the H.264 video is not supported in WebRTC because it has referenced B-frames"
	proxytest.Go(t, func(ctx context.Context) { // an offer waits for media
		for proxy.Sleep(ctx, 120*time.Millisecond) {
			for i, slice := range [][]byte{{0x65, 0x88}, {0x41, 0x9a}, {0x41, 0x9e}} {
				camera.TS[0] += uint32([]int32{7200, 7200, -3600}[i])
				camera.Send(0, time.Time{}, true, slice...)
			}
		}
	})
	proxytest.WaitFor(t, "a warning", func() bool {
		v, err := sendOffer(t, rtcclient.Options{URL: base + "/in/cam/whep"})
		return err == nil && v.Response.Header.Get("Weir-Warning") == warning
	})
	_, status := exchange(t, 200, "GET", "http://"+n.Admin.Addr().String()+"/status.json", "")
	wantText(t, status, warning)
}

func TestDrainEndsWebRTCSessions(t *testing.T) {
	t.Parallel()
	var p *rtcPeer
	t.Run("edge", func(edgeT *testing.T) {
		_, base := startWebRTC(edgeT)
		p = connectPeer(t, rtcclient.Options{URL: base + harness.LivePath + "/whep", Network: "tcp"})
	})
	p.awaitEnd(t)
}

func TestDrainWaitsForWebRTCSessions(t *testing.T) {
	t.Parallel()
	c := edge.NewConfig("weir")
	proxytest.Must(t, c.Parse(slices.Concat(webrtcFlags, []string{
		"-http", proxytest.ClosedAddr(t), "-rtsp", "", "-splitter.udp", "", "-admin", "127.0.0.1:0",
		"-drain.timeout", "1h",
	})))
	n, err := edge.New(c, proxytest.Logger(t), zap.NewAtomicLevel())
	proxytest.Must(t, err)
	signals, hasExited := make(chan os.Signal, 1), new(atomic.Bool)
	proxytest.Background(t, func(ctx context.Context) error { defer hasExited.Store(true); return n.Run(ctx, signals) })
	host := n.Front.HTTPAddr().String()
	base := "http://" + host + "/in/cam"
	publisher, _ := publishCamera(t, rtcclient.Options{URL: base + "/whip"}, 0xaa)
	viewer := connectPeer(t, rtcclient.Options{URL: base + "/whep"})
	signals <- syscall.SIGTERM
	proxytest.WaitFor(t, "the HTTP port to close", func() bool { return harness.Connect(host) != nil })
	awaitMoreVideo(t, viewer)
	viewer.awaitRetransmission(t)
	viewer.Close()
	publisher.Close()
	proxytest.WaitFor(t, "the edge to exit", hasExited.Load)
}

func TestLoadDrivesWHEP(t *testing.T) {
	t.Parallel()
	n, base := startWebRTC(t)
	fs := flag.NewFlagSet("load", flag.ContinueOnError)
	options := load.Flags(fs)
	proxytest.Must(t, fs.Parse([]string{"-url", base + harness.LivePath + "/whep", "-viewers", "3", "-for", "10m"}))
	proxytest.Must(t, options.Validate())
	var report *load.Report
	bar := load.NewBar(nil, time.Hour)
	stop := proxytest.Go(t, func(ctx context.Context) { report = load.New(options).Run(ctx, bar) })
	proxytest.WaitFor(t, "all viewers to be sent two GOPs", func() bool {
		viewers := harness.OnlyFeed(n).Viewers
		return len(viewers) == 3 && min(viewers[0].SentBytes, viewers[1].SentBytes, viewers[2].SentBytes) > 100e3
	})
	stop()
	var out strings.Builder
	proxytest.Must(t, report.Print(&out, false))
	if wantText(t, out.String(), "answer", "first keyframe"); report.Bytes == 0 {
		t.Errorf("nothing was received:\n%s", &out)
	}
}

// An encoder that closes its session has ended the event. One that falls silent has failed.
func TestWHIPEndOfEvent(t *testing.T) {
	t.Parallel()
	f := func(name string, end func(*testing.T, *rtcPeer), flags ...string) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n, base := startWebRTC(t, flags...)
			p, stop := publishCamera(t, rtcclient.Options{URL: base + "/in/cam/whip"}, 0xaa)
			connectPeer(t, rtcclient.Options{URL: base + "/in/cam/whep"}).awaitCamera(t, 0xaa)
			isOver := func() bool {
				h, _ := exchange(t, 200, "GET", base+"/in/cam/index.m3u8", "")
				return h.Get(stream.EventOverHeader) != ""
			}
			if isOver() {
				t.Fatal("the event is over while its encoder sends")
			}
			stop()
			if end != nil {
				end(t, p)
				proxytest.WaitFor(t, "the event is over", isOver)
				return
			}
			proxytest.WaitFor(t, "an alert", func() bool {
				_, body := exchange(t, 200, "GET", "http://"+n.Admin.Addr().String()+"/api/v1/alerts", "")
				return strings.Contains(body, "stream_failed")
			})
		})
	}
	f("DELETE", func(t *testing.T, p *rtcPeer) { exchange(t, 200, "DELETE", p.Location().String(), "") })
	f("close_notify", func(_ *testing.T, p *rtcPeer) { p.Close() })
	f("silence", nil, "-splitter.timeout", "2s")
}
