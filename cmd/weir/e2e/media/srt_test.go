//go:build e2e

package media

import (
	"context"
	"crypto/md5"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"weir/cmd/weir/internal/command/edge"
	"weir/cmd/weir/internal/harness"
	"weir/proxy/monitor/stream"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

const srtPassphrase = "s3cret+phrase"

// An srtEdge is an edge that accepts SRT publishers at /live/, and with a passphrase at /aes/.
type srtEdge struct {
	*edge.Node
	addr    string
	logs    *observer.ObservedLogs
	signals chan os.Signal
}

func startSRTEdge(t testing.TB, more ...string) srtEdge {
	core, logs := observer.New(zap.DebugLevel)
	c := edge.NewConfig("weir")
	proxytest.Must(t, c.Parse(append([]string{
		"-rtsp", "", "-splitter.udp", "", "-http", "127.0.0.1:0", "-admin", "127.0.0.1:0", "-splitter.write-timeout", "1m",
		"-srt", "127.0.0.1:0", "-publish", "/live/", "-publish", "/aes/", "-admission.shed-cpu", "0",
		"-config", proxytest.File(t, "weir.yaml", []byte("srt.passphrase:\n  /aes/: "+srtPassphrase)),
	}, more...)))
	n, err := edge.New(c, zap.New(core), zap.NewAtomicLevelAt(zap.DebugLevel))
	proxytest.Must(t, err)
	e := srtEdge{n, n.Front.Addr("srt").String(), logs, make(chan os.Signal, 1)}
	proxytest.Background(t, func(ctx context.Context) error { return n.Run(ctx, e.signals) })
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(harness.Tail(e.log()))
		}
	})
	return e
}

func (e srtEdge) log() (all string) {
	for _, entry := range e.logs.All() {
		all += fmt.Sprintln(entry.Message, entry.ContextMap())
	}
	return all
}

func (e srtEdge) wantNoSecret(t testing.TB) {
	t.Helper()
	shown := e.log() + adminText(t, e.Node, "/status.json", "/api/v1/config", "/metrics", "/api/v1/sources",
		"/api/v1/streams", "/api/v1/events/recent", "/api/v1/srt-connections", "/api/v1/publishers",
		"/api/v1/viewers")
	if i := strings.Index(shown, "s3cret"); i >= 0 {
		t.Errorf("a secret is shown: %s", shown[max(0, i-200):i+6])
	}
}

// connection returns the SRT connection of a path in a role, or the zero value.
func (e srtEdge) connection(t testing.TB, path string, role stream.SRTRole) stream.SRTConnection {
	var page struct{ Items []stream.SRTConnection }
	proxytest.Must(t, json.Unmarshal([]byte(adminText(t, e.Node, "/api/v1/srt-connections?path="+path)), &page))
	if i := slices.IndexFunc(page.Items, func(c stream.SRTConnection) bool { return c.Role == role }); i >= 0 {
		return page.Items[i]
	}
	return stream.SRTConnection{}
}

// awaitLive returns an error if the encoder ends before its stream is live.
func (e srtEdge) awaitLive(t testing.TB, path string, encoder *proxytest.Process) error {
	proxytest.WaitFor(t, path+" is live", func() bool { return isLive(t, e.Node, path) || encoder.HasExited() })
	if encoder.HasExited() {
		return fmt.Errorf("the encoder has ended:\n%s", harness.Tail(encoder.Output()))
	}
	return nil
}

func (e srtEdge) watchHTTP(t testing.TB, ts *harness.NumberedTS, path string) *harness.TSChecker {
	url := "http://" + e.Front.HTTPAddr().String() + path + ".ts"
	res, err := http.Get(url) //nolint:noctx,bodyclose // Check closes it
	proxytest.Must(t, err)
	return ts.Check(t, res.Body)
}

// awaitBytes waits until a viewer has received n more bytes, and returns an error unless all so far were right.
func awaitBytes(t testing.TB, c *harness.TSChecker, n int64) error {
	n += c.Matched.Load()
	proxytest.WaitFor(t, "the viewer receives", func() bool { return c.Matched.Load() >= n || c.Ended.Load() })
	if c.Ended.Load() || c.Breaks.Load() > 0 {
		return fmt.Errorf("%d bytes with %d breaks; ended: %v", c.Matched.Load(), c.Breaks.Load(), c.Ended.Load())
	}
	return nil
}

// Two programs go from libsrt to libsrt byte for byte, over two lossy links, while the publisher changes its key.
func TestSRTOverLossyLinks(t *testing.T) {
	t.Parallel()
	ts := harness.NewNumberedTS(t, 1e6, 0)
	e := startSRTEdge(t, "-srt.latency", "2s")
	url := func(id string) string {
		return "srt://" + (&harness.BadLink{Loss: 0.05, RTT: 40 * time.Millisecond}).Relay(t, e.addr) +
			"?conntimeo=30000&pbkeylen=32&passphrase=" + srtPassphrase + "&streamid=" + id
	}
	encoder, _ := ts.Publish(t, url("publish:aes/tv&kmrefreshrate=150&kmpreannounce=70"), 1)
	proxytest.Must(t, e.awaitLive(t, "/aes/tv", encoder))
	proxytest.Must(t, awaitBytes(t, ts.Play(t, url("read:aes/tv")), 500_000))
	for _, role := range []stream.SRTRole{stream.SRTPublisher, stream.SRTViewer} {
		c := e.connection(t, "/aes/tv", role)
		if c.Lost == 0 || c.Retransmitted == 0 || c.RTT < 0.04 || c.Latency != 2 || c.KeyBits != 256 {
			t.Fatalf("the %s has %+v", role, c)
		}
		name := fmt.Sprintf(`weir_srt_lost_packets_total{role="%s",stream="/aes/tv"}`, role)
		if lost, err := harness.Metric(e.Admin.Addr().String(), name); err != nil || lost < float64(c.Lost) {
			t.Errorf("%s is %v: %v", name, lost, err)
		}
	}
	e.wantNoSecret(t)
}

// libsrt publishes at one edge and plays at another, where GStreamer is the backup. The primary outlasts the start of
// a drain, and the viewer continues with the backup once it is gone.
//
//e2e:batched
func TestSRTBackupAtAnotherEdge(t *testing.T) {
	t.Parallel()
	harness.NeedPlayer(t, "gst-launch-1.0")
	if exec.Command("gst-inspect-1.0", "--exists", "srtsink").Run() != nil {
		proxytest.Missing(t, "srtsink", "gstreamer1.0-plugins-bad")
	}
	ts := harness.NewNumberedTS(t, 1e6, 0)
	half := len(ts.Bytes) / 2 / 188 * 188 // where the backup starts, so that its bytes can be told apart
	key := proxytest.File(t, "key", []byte(strings.Repeat("ab", 32)))
	seed := proxytest.Host() + harness.GossipPort
	start := func(name, listen string) srtEdge {
		return startSRTEdge(t, "-cluster.listen", listen, "-cluster.join", seed, "-cluster.name", name,
			"-cluster.key-file", key, "-drain.delay", "0s", "-splitter.reconnect-timeout", "10m", "-srt.latency", "500ms")
	}
	a, b := start("a", seed), start("b", "127.0.0.1:0")
	const query = "?conntimeo=60000&peeridletimeo=60000&passphrase=" + srtPassphrase + "&streamid="
	primary, _ := ts.Publish(t, "srt://"+a.addr+query+"publish:aes/tv", 1)
	needed := []*proxytest.Process{primary}
	var viewer *harness.TSChecker
	await := func(what string, cond func() bool) {
		proxytest.WaitFor(t, what, func() bool {
			if slices.ContainsFunc(needed, (*proxytest.Process).HasExited) || viewer != nil && viewer.Ended.Load() {
				t.Fatalf("a client has ended before %s", what)
			}
			return cond()
		})
	}
	// isIntact is true after 2 s of the stream without a changed or missing byte.
	isIntact := func() func() bool {
		var from, breaks int64 = 0, -1
		return func() bool {
			matched := viewer.Matched.Load()
			if n := viewer.Breaks.Load(); n != breaks {
				from, breaks = viewer.Matched.Load(), n
			}
			return matched-from > 250_000
		}
	}
	await("the other edge has the stream", func() bool {
		res, err := http.Get("http://" + b.Front.HTTPAddr().String() + "/aes/tv.ts")
		return err == nil && res.Body.Close() == nil && res.StatusCode == http.StatusOK
	})
	viewer = ts.Play(t, "srt://"+b.addr+query+"read:aes/tv")
	await("the primary arrives intact", isIntact())

	backup, _ := (&harness.NumberedTS{Bytes: ts.Bytes[half:], Due: ts.Due}).Pipe(t, exec.Command("gst-launch-1.0",
		"-q", "fdsrc", "blocksize=1316", "!", "srtsink", "sync=false", "uri=srt://"+b.addr,
		"passphrase="+srtPassphrase, "streamid=publish:aes/tv:backup=1"), 1)
	needed = append(needed, backup)
	a.signals <- syscall.SIGTERM
	refusals := func() []observer.LoggedEntry { return a.logs.FilterMessage("SRT caller refused").All() }
	await("the draining edge refuses a viewer", func() bool {
		// Before the drain, it is refused for its lack of a passphrase. srt-live-transmit does not always exit then.
		before, url := len(refusals()), "srt://"+a.addr+"?streamid=read:aes/tv"
		caller := proxytest.Start(t, harness.SRTLiveTransmit(t, url, "udp://"+harness.FreeUDPAddr(t)))
		await("a refusal", func() bool { return caller.HasExited() || len(refusals()) > before })
		return slices.ContainsFunc(refusals(),
			func(e observer.LoggedEntry) bool { return e.ContextMap()["code"] == int64(1503) })
	})
	received := func() float64 { // 0 if the edge has exited, because its publisher has timed out
		n, _ := harness.Metric(a.Admin.Addr().String(), `weir_srt_packets_total{role="publisher",stream="/aes/tv"}`)
		return n
	}
	before := received()
	await("the primary goes on in the drain", func() bool {
		return received() > before+50
	})

	needed = needed[1:]
	primary.Kill()
	await("the backup takes over", func() bool { return viewer.Offset.Load() > int64(half) })
	await("the backup arrives intact", isIntact())
}

// ffmpeg publishes with a password, a backup takes over for it, and refusals have their reason in the log.
func TestSRTWithFFmpeg(t *testing.T) {
	t.Parallel()
	harness.NeedPlayer(t, "ffmpeg")
	hash := func(user string) [16]byte { return md5.Sum([]byte(user + ":Weir:s3cret")) }
	users := proxytest.File(t, "users", fmt.Appendf(nil, "anna:Weir:%x publish=/live/\nbob:Weir:%x\n",
		hash("anna"), hash("bob")))
	accessLog := filepath.Join(t.TempDir(), "access.log")
	e := startSRTEdge(t, "-admission.users", users, "-log.access", accessLog)
	url := "srt://" + e.addr + "?streamid="
	publish := func(id string) *exec.Cmd {
		return exec.Command("ffmpeg", "-nostdin", "-v", "warning", "-re", "-stream_loop", "-1", "-i",
			harness.ClipPath(),
			"-c", "copy", "-f", "mpegts", url+id)
	}
	primary := proxytest.Start(t, publish("#!::r=live/cam,m=publish,u=anna,s=s3cret"))
	backup := proxytest.Start(t, publish("publish:live/cam:anna:s3cret:backup=1"))
	for _, p := range []*proxytest.Process{primary, backup} {
		defer p.Kill()
	}
	proxytest.WaitFor(t, "both publish", func() bool {
		return strings.Contains(adminText(t, e.Node, "/api/v1/publishers"), `"standby"`) || primary.HasExited() ||
			backup.HasExited()
	})
	for id, want := range map[string]string{
		"publish:live/cam:bob:s3cret": "forbidden", "read:live/cam": "unauthorized",
		"s3cret":                             "the stream ID must be",
		"read:aes/a&passphrase=wrong-s3cret": "wrong passphrase", "read:aes/a": "only one side has a passphrase",
	} {
		if publish(id).Run() == nil || !strings.Contains(e.log(), want) {
			t.Fatalf("%s: the log lacks %q", id, want)
		}
	}
	primary.Kill()
	proxytest.WaitFor(t, "the backup takes over", func() bool {
		return strings.Contains(adminText(t, e.Node, "/api/v1/publishers"), `"backup","state":"active"`) ||
			backup.HasExited()
	})
	proxytest.Must(t, harness.PlayFFmpeg(t, url+"read:live/cam:bob:s3cret&latency=2000000", ""))
	proxytest.WaitFor(t, "the access log has the viewer", func() bool {
		text, _ := os.ReadFile(accessLog)
		return strings.Contains(string(text),
			`"user":"bob","protocol":"SRT","method":"PLAY","path":"/live/cam","status":200`)
	})
	if want := `"srt":"` + url + `read:live/cam"`; !strings.Contains(adminText(t, e.Node,
		"/api/v1/streams"), want) {
		t.Errorf("the API lacks %s", want)
	}
	e.wantNoSecret(t)
}

// A stream from RTSP is pushed to libsrt, which calls a source that listens, from which a third edge pulls. Viewers
// stay while libsrt is replaced.
func TestSRTPushAndSources(t *testing.T) {
	t.Parallel()
	relay, port := harness.FreeUDPAddr(t), harness.FreeUDPAddr(t)
	const options = "?passphrase=" + srtPassphrase
	startRelay := func() *proxytest.Process {
		host, _, _ := strings.Cut(relay, ":")
		return proxytest.Start(t, harness.SRTLiveTransmit(t, "srt://"+relay+options+"&mode=listener&adapter="+host,
			"srt://"+port+options, "-a:yes"))
	}
	libsrt := startRelay()
	first := startSRTEdge(t, "-origin", edgetest.Origin(t, origintest.Options{}).URL(),
		"-push", harness.LivePath+"=srt://"+relay+options+"&latency=1s&streamid=s3cret")
	second := startSRTEdge(t, "-source", "/aes/in=srt://"+port+options+"&mode=listener",
		"-splitter.reconnect-timeout", "2m")
	proxytest.WaitFor(t, "the source is on without a viewer", func() bool { return isLive(t, second.Node, "/aes/in") })
	third := startSRTEdge(t, "-splitter.reconnect-timeout", "2m", "-source",
		"/tv=srt://"+second.addr+options+"&streamid=%23!::r=aes/in#always",
		"-source", "/none=srt://"+second.addr+"?streamid=read:none:s3cret#always",
		"-source", "/wrong=srt://"+second.addr+"?streamid=read:aes/in&passphrase=wrong-s3cret#always")
	proxytest.WaitFor(t, "the pull delivers", func() bool { return isLive(t, third.Node, "/tv") })
	viewer := third.watchHTTP(t, &harness.NumberedTS{}, "/tv")
	before := second.connection(t, "/aes/in", stream.SRTSource)
	libsrt.Signal(os.Interrupt)
	libsrt.Wait() //nolint:errcheck // it was interrupted
	startRelay()
	proxytest.WaitFor(t, "the push and the source reconnect", func() bool {
		c := second.connection(t, "/aes/in", stream.SRTSource)
		return c.Since.After(before.Since) && c.Packets > 100 &&
			first.connection(t, harness.LivePath, stream.SRTPush).KeyBits == 128
	})
	if viewer.Ended.Load() {
		t.Error("the viewer was disconnected")
	}
	for path, want := range map[string]string{"/none": "not_found", "/wrong": "auth_failed"} {
		proxytest.WaitFor(t, path+" is "+want, func() bool {
			return strings.Contains(adminText(t, third.Node, "/api/v1/streams"+path), want)
		})
	}
	for _, e := range []srtEdge{first, second, third} {
		e.wantNoSecret(t)
	}
}

// The status of a source that listens names why an encoder is refused, and what is discarded of the next one. Its
// latency is longer than the timeout for a silent source.
func TestSRTProblemsShowInTheStatus(t *testing.T) {
	t.Parallel()
	port, ts := harness.FreeUDPAddr(t), harness.NewNumberedTS(t, 1e6, 0)
	e := startSRTEdge(t, "-splitter.timeout", "500ms",
		"-source", "/in=srt://"+port+"?mode=listener&latency=1s&passphrase="+srtPassphrase)
	await := func(want string) {
		proxytest.WaitFor(t, "the status has "+want, func() bool {
			return strings.Contains(adminText(t, e.Node, "/api/v1/streams/in"), want)
		})
	}
	wrong, _ := ts.Publish(t, "srt://"+port+"?passphrase=wrong-s3cret", 1, "-a:yes")
	await("an encoder was refused: SRT rejection 10: wrong passphrase")
	wrong.Kill()

	for at := 100 * 188; at < len(ts.Bytes); at += 500 * 188 {
		ts.Bytes[at] = 0 // a sync byte
	}
	ts.Publish(t, "srt://"+port+"?passphrase="+srtPassphrase, 1, "-a:yes")
	await(`"state":"live"`)
	await("SRT source: bytes that are not MPEG-TS packets were discarded")
	proxytest.WaitFor(t, "the log has it too", func() bool { return strings.Contains(e.log(), "are not MPEG-TS") })
	e.wantNoSecret(t)
}
