//go:build e2e && unix

package node

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/bluenviron/gortmplib/pkg/amf0"
	"github.com/bluenviron/gortmplib/pkg/message"

	"weir/cmd/weir/internal/command/load/rtcclient"
	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// An ingestPool is a set of nginx-rtmp origins that accept the key "good".
type ingestPool struct {
	t       *testing.T
	servers map[string]*proxytest.Process // by address
	flags   []string                      // of its edges

	mu       sync.Mutex
	accepted map[string][]string // by stream: the origins that have accepted it, in order
	refused  int
	banned   string // the stream that on_update ends
}

func newIngestPool(t *testing.T, size int, hooks ...string) *ingestPool {
	p := &ingestPool{t: t, servers: map[string]*proxytest.Process{}, accepted: map[string][]string{}}
	hook := httptest.NewServer(http.HandlerFunc(p.onPublish))
	t.Cleanup(hook.Close)
	for range size {
		addr := proxytest.Host() + harness.RTMPPort
		directives := "notify_update_timeout 1s;"
		for _, name := range append(hooks, "on_publish") {
			directives += name + " " + hook.URL + "/" + addr + ";"
		}
		cmd := harness.NginxRTMP(t, addr, 4096, directives)
		p.servers[addr] = proxytest.Start(t, cmd)
		t.Cleanup(p.servers[addr].Kill) // it may be frozen
		proxytest.WaitFor(t, "nginx listens", func() bool { return harness.Connect(addr) == nil })
		p.flags = append(p.flags, "-origin", "rtmp://"+addr)
	}
	return p
}

func (p *ingestPool) onPublish(w http.ResponseWriter, r *http.Request) {
	name := r.FormValue("name")
	p.mu.Lock()
	defer p.mu.Unlock()
	if r.FormValue("call") != "publish" {
		if name == p.banned {
			w.WriteHeader(http.StatusForbidden)
		}
		return
	}
	if r.FormValue("key") != "good" {
		p.refused++
		w.WriteHeader(http.StatusForbidden)
		return
	}
	p.accepted[name] = append(p.accepted[name], r.URL.Path[1:])
}

// awaitPublish waits until a stream has been accepted n times, and returns all its origins so far.
func (p *ingestPool) awaitPublish(name string, n int) (origins []string) {
	p.t.Helper()
	proxytest.WaitFor(p.t, fmt.Sprintf("%s is published %d times", name, n), func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		origins = slices.Clone(p.accepted[name])
		return len(origins) >= n
	})
	return origins
}

// awaitVideo returns the origin that has accepted a stream for the nth time, once it plays there.
func (p *ingestPool) awaitVideo(name string, n int) (origin string) {
	p.t.Helper()
	origin = p.awaitPublish(name, n)[n-1]
	viewer := harness.DialRTMP(p.t, origin, "play", name)
	defer viewer.Conn.Close()
	viewer.Frame(p.t)
	return origin
}

// An ingestEdge forwards encoders to an ingestPool.
type ingestEdge struct {
	*upgradeTestbed
	harness.AdminClient
	rtmp string
}

func (p *ingestPool) startEdge(flags ...string) ingestEdge {
	t, dir := p.t, p.t.TempDir()
	r := &upgradeTestbed{t: t, host: proxytest.Host(), log: filepath.Join(dir, "log")}
	e := ingestEdge{r, harness.AdminClient{T: t, Host: r.host}, r.host + harness.RTMPPort}
	cmd := exec.Command("sh", "-c", `exec "$0" "$@" >>log 2>&1`, harness.Binary(t), "-publish", "/live/#origin",
		"-mode", "splitter", "-splitter.udp", "", "-rtmp", e.rtmp, "-rtsp", r.host+harness.RTSPPort,
		"-http", r.host+harness.HTTPPort, "-admin", r.host+harness.AdminPort, "-origin.handover", "1ms")
	cmd.Args, cmd.Dir = slices.Concat(cmd.Args, busyMachineFlags, p.flags, flags), dir
	r.edge = proxytest.Start(t, cmd)
	t.Cleanup(r.checkLog)
	proxytest.WaitFor(t, "the edge is ready", func() bool {
		isReady, _ := harness.ResponseContains("http://"+r.host+harness.AdminPort+"/readyz", "200", "")
		return isReady
	})
	return e
}

// startCluster starts two edges that would not choose the same origin by themselves.
func (p *ingestPool) startCluster() (a, b ingestEdge) {
	key, seed := proxytest.File(p.t, "key", bytes.Repeat([]byte("ab"), 32)), proxytest.Host()+harness.GossipPort
	p.flags = append(p.flags, "-cluster.key-file", key, "-cluster.join", seed, "-origin.balance", "roundrobin")
	a = p.startEdge("-cluster.name", "a", "-cluster.listen", seed)
	return a, p.startEdge("-cluster.name", "b", "-cluster.listen", "127.0.0.1:0")
}

// encode publishes video. After freeze, the connection stays open.
func (e ingestEdge) encode(name string) (freeze func()) {
	c := harness.DialRTMP(e.t, e.rtmp, "publish", name+"?key=good")
	return proxytest.Go(e.t, func(ctx context.Context) { c.SendFrames(ctx, 1, func() bool { return false }) })
}

func (e ingestEdge) awaitPublishers(origins ...string) {
	e.t.Helper()
	proxytest.WaitFor(e.t, fmt.Sprint("the API lists publishers at ", origins), func() bool {
		return slices.Equal(e.List("/publishers", "origin"), origins)
	})
}

func (e ingestEdge) drain(origin string) {
	out, err := exec.Command(harness.Binary(e.t), "origins", "-admin", e.host+harness.AdminPort, "-drain", origin).
		CombinedOutput()
	if err != nil {
		e.t.Fatalf("drain: %v: %s", err, out)
	}
}

// wantNoSecret fails the test if a page, given by its port and path, has a name that begins with "secret-".
func (e ingestEdge) wantNoSecret(pages ...string) {
	for _, page := range pages {
		req, _ := http.NewRequest(http.MethodGet, "http://"+e.host+page, nil)
		req.Header.Set("Accept", "text/html")
		res, err := oneShot.Do(req)
		proxytest.Must(e.t, err)
		text, _ := io.ReadAll(res.Body)
		res.Body.Close()
		if res.StatusCode != http.StatusOK || bytes.Contains(text, []byte("secret-")) {
			e.t.Errorf("%s: %s: %s", page, res.Status, text)
		}
	}
}

func awaitH264AndAAC(t *testing.T, viewer *harness.RTMPClient) {
	t.Helper()
	viewer.Frame(t)
	proxytest.Must(t, viewer.Conn.SetReadDeadline(time.Now().Add(proxytest.Timeout)))
	for {
		m, err := viewer.Read()
		proxytest.Must(t, err)
		if audio, ok := m.(*message.Audio); ok && audio.Codec == message.CodecMPEG4Audio && len(audio.AU) > 0 {
			return
		}
	}
}

func TestForwardsEveryProtocolInSecret(t *testing.T) {
	t.Parallel()
	harness.NeedPlayer(t, "ffmpeg")
	pool, srt := newIngestPool(t, 2), harness.FreeUDPAddr(t)
	e := pool.startEdge("-srt", srt, "-webrtc", harness.FreeUDPAddr(t), "-log.level", "debug", "-log.access", "-")
	outputs := map[string]string{
		"secret-rtmp": "-f flv rtmp://" + e.rtmp + "/live/",
		"secret-rtsp": "-f rtsp -rtsp_transport tcp rtsp://" + e.host + harness.RTSPPort + "/live/",
		"secret-srt":  "-f mpegts srt://" + srt + "?connect_timeout=60000&streamid=publish:live/",
	}
	for name, output := range outputs {
		start := func(key string) *proxytest.Process {
			return proxytest.Start(t, exec.Command("ffmpeg", strings.Fields("-v error -re -f lavfi -i testsrc=s=64x64 "+
				"-f lavfi -i sine -c:v libx264 -preset ultrafast -g 10 -c:a aac "+output+name+"?key="+key)...))
		}
		t.Cleanup(start("good").Kill)
		stranger := start("secret-bad")
		isExplained := func() bool { return strings.Contains(stranger.Output(), "the origin has refused") }
		if stranger.Wait() == nil || name != "secret-srt" && !isExplained() { // SRT has only a code
			t.Errorf("%s with a wrong key: %s", name, stranger.Output())
		}
	}
	whip := "http://" + e.host + harness.HTTPPort + "/live/secret-whip/whip?key="
	if _, err := sendOffer(t, rtcclient.Options{URL: whip + "secret-bad"}); !strings.Contains(fmt.Sprint(err), "403") {
		t.Errorf("WHIP with a wrong key: %v", err)
	}
	publishCamera(t, rtcclient.Options{URL: whip + "good"}, 0xaa)
	for _, name := range []string{"secret-rtmp", "secret-rtsp", "secret-srt", "secret-whip"} {
		awaitH264AndAAC(t, harness.DialRTMP(t, pool.awaitPublish(name, 1)[0], "play", name))
	}
	for _, page := range strings.Fields("publishers streams viewers origins alerts") {
		e.wantNoSecret(harness.AdminPort + "/api/v1/" + page)
	}
	e.wantNoSecret(harness.AdminPort+"/metrics", harness.AdminPort+"/status.json", harness.HTTPPort+"/")
	e.edge.Signal(os.Interrupt)
	proxytest.Must(t, e.edge.Wait())
	log, _ := os.ReadFile(e.log)
	const refusal = `"PUBLISH","path":"/live/…","status":403`
	if bytes.Contains(log, []byte("secret-")) || !bytes.Contains(log, []byte(refusal)) {
		t.Error("the logs have a stream's name, or lack its refusal")
	}
	pool.mu.Lock()
	defer pool.mu.Unlock()
	if pool.refused != 4 {
		t.Errorf("four wrong keys were tried %d times", pool.refused)
	}
}

func TestForwardedEncoderOutlivesOrigins(t *testing.T) {
	t.Parallel()
	for _, fault := range []string{"kill", "freeze", "drain"} {
		t.Run(fault, func(t *testing.T) {
			t.Parallel()
			pool := newIngestPool(t, 2)
			pool.flags = append(pool.flags, "-source", "/idle=rtsp://"+proxytest.ClosedAddr(t)) // for a channel list
			a, b := pool.startCluster()
			a.encode("secret-a")
			first := pool.awaitPublish("secret-a", 1)[0]
			var viewers []*harness.RTMPClient
			for _, e := range []ingestEdge{a, b} {
				viewers = append(viewers, harness.DialRTMP(t, e.rtmp, "play", "secret-a"))
				viewers[len(viewers)-1].Frame(t)
				e.wantNoSecret(harness.HTTPPort+"/", harness.HTTPPort+"/playlist.m3u")
			}
			switch fault {
			case "kill":
				pool.servers[first].Kill()
			case "freeze":
				pool.servers[first].Signal(syscall.SIGSTOP)
			case "drain":
				a.drain(first)
			}
			second := pool.awaitPublish("secret-a", 2)[1]
			if second == first {
				t.Fatal("the stream has not moved")
			}
			a.awaitPublishers(second)
			for range 125 { // more than the first origin has sent
				viewers[0].Frame(t)
				viewers[1].Frame(t)
			}
		})
	}
}

func TestForwardedEncoderReturnsToItsOrigin(t *testing.T) {
	t.Parallel()
	pool := newIngestPool(t, 5)
	a, b := pool.startCluster()
	freeze := a.encode("show")
	first := pool.awaitVideo("show", 1)
	reconnect := func(n int, from, to ingestEdge) {
		freeze()
		proxytest.WaitFor(t, "the old connection is silent", func() bool {
			return from.edge.HasExited() || slices.Equal(from.List("/publishers", "state"), []string{"silent"})
		})
		freeze = to.encode("show")
		if got := pool.awaitVideo("show", n); got != first {
			t.Fatalf("connection %d went to %s, want %s", n, got, first)
		}
	}
	reconnect(2, a, a)
	reconnect(3, a, b)
	a.awaitPublishers()
	b.edge.Kill()
	reconnect(4, b, a)
}

// An origin does not notice an upgrade. The new process lists, moves and disconnects the encoders of the old one.
// They can move to an origin that the old process has never had.
func TestUpgradeKeepsForwardedEncoder(t *testing.T) {
	t.Parallel()
	pool := newIngestPool(t, 2)
	urls := []string{pool.flags[1], pool.flags[3]}
	config := proxytest.File(t, "weir.yaml", []byte("origin: "+urls[0]))
	pool.flags = []string{"-config", config}
	e := pool.startEdge()
	e.encode("show")
	first, pid := pool.awaitPublish("show", 1)[0], 0
	out, err := e.upgrade()
	if _, scanErr := fmt.Sscanf(out, "process %d serves", &pid); err != nil || scanErr != nil {
		t.Fatalf("weir upgrade: %v\n%s", err, out)
	}
	e.stopAtCleanup(pid)
	proxytest.WaitFor(t, "the old process has released the admin API", func() bool {
		log, _ := os.ReadFile(e.log)
		return bytes.Count(log, []byte("configuration reloaded")) >= 2 // before and after
	})
	e.awaitPublishers(first)
	pool.awaitVideo("show", 1)
	proxytest.Must(t, os.WriteFile(config, []byte("origin: ["+strings.Join(urls, ", ")+"]"), 0o600))
	proxytest.Must(t, syscall.Kill(pid, syscall.SIGHUP))
	e.drain(first)
	second := pool.awaitVideo("show", 3) // after a trial
	if second == first {
		t.Fatal("the stream was published again at its first origin")
	}
	e.awaitPublishers(second)
	e.Do(http.MethodDelete, "/publishers/"+e.List("/publishers", "id")[0], "")
	proxytest.Must(t, e.edge.Wait())
	e.awaitPublishers()
}

func TestOriginEndsAForwardedBroadcast(t *testing.T) {
	t.Parallel()
	pool := newIngestPool(t, 1, "on_update")
	e := pool.startEdge()
	e.encode("show")
	e.encode("other")
	origin := pool.awaitVideo("show", 1)
	e.awaitPublishers(origin, origin)
	pool.mu.Lock()
	pool.banned = "show"
	pool.mu.Unlock()
	e.awaitPublishers(origin)
	pool.awaitVideo("other", 1)
}

func TestViewersWaitForTheEncoderAtEveryEdge(t *testing.T) {
	t.Parallel()
	pool := newIngestPool(t, 2)
	pool.flags = append(pool.flags, "-splitter.timeout", "3s")
	a, b := pool.startCluster()
	viewers := []*harness.RTMPClient{
		harness.DialRTMP(t, a.rtmp, "play", "show"), harness.DialRTMP(t, b.rtmp, "play", "show"),
	}
	for _, e := range []ingestEdge{a, b} { // other protocols do not wait
		res, err := http.Get("http://" + e.host + harness.HTTPPort + "/live/show.ts")
		proxytest.Must(t, err)
		res.Body.Close()
		if res.StatusCode != http.StatusNotFound {
			t.Fatalf("before the encoder, MPEG-TS gets %s", res.Status)
		}
	}
	a.encode("show")
	for _, v := range viewers {
		v.Frame(t)
	}
}

// nginx-rtmp and SRS pass no cue points on to players, so the origin is ffmpeg, which saves all tags.
func TestOriginGetsCuePointsAndMetadata(t *testing.T) {
	t.Parallel()
	harness.NeedPlayer(t, "ffmpeg")
	addr, file := proxytest.Host()+harness.RTMPPort, filepath.Join(t.TempDir(), "received.flv")
	origin := proxytest.Start(t, exec.Command("ffmpeg", strings.Fields("-v debug -listen 1 -f data -probesize 32 "+
		"-i rtmp://"+addr+"/live/show -map 0 -c copy -flush_packets 1 -f data "+file)...))
	t.Cleanup(origin.Kill)
	proxytest.WaitFor(t, "ffmpeg listens", func() bool { return strings.Contains(origin.Output(), "[tcp @") })
	e := (&ingestPool{t: t}).startEdge("-origin", "rtmp://"+addr+"#probe=off")
	c := harness.DialRTMP(t, e.rtmp, "publish", "show")
	proxytest.Go(t, func(ctx context.Context) {
		c.SendFrames(ctx, 1, func() bool {
			for _, name := range []string{"onCuePoint", "onMetaData"} {
				payload := []any{name, amf0.Object{{Key: "name", Value: "of " + name}}}
				m := &message.DataAMF0{ChunkStreamID: 5, MessageStreamID: 1 << 24, Payload: payload}
				c.Write(m) //nolint:errcheck // the next frame fails too
			}
			return false
		})
	})
	proxytest.WaitFor(t, "the origin has both", func() bool {
		got, _ := os.ReadFile(file)
		return bytes.Contains(got, []byte("of onCuePoint")) && bytes.Contains(got, []byte("of onMetaData"))
	})
}
