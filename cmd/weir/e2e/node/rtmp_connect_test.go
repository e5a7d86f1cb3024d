//go:build e2e && unix

package node

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/protocol/rtspclient"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
)

// virtualHosts is an nginx-rtmp origin whose hooks keep the streams of each host name apart, as SRS does. An encoder
// at paid.test needs the key "good".
type virtualHosts struct {
	*ingestPool

	mu    sync.Mutex
	calls map[string][]url.Values // by "publish NAME" or "play NAME", with the host before NAME
}

func newVirtualHosts(t *testing.T, options string, flags ...string) *virtualHosts {
	o := &virtualHosts{ingestPool: &ingestPool{t: t}, calls: map[string][]url.Values{}}
	hook, addr := httptest.NewServer(o), proxytest.Host()+harness.RTMPPort
	t.Cleanup(hook.Close)
	proxytest.Start(t, harness.NginxRTMP(t, addr, 4096, "on_publish "+hook.URL+"/; on_play "+hook.URL+"/;"))
	proxytest.WaitFor(t, "nginx listens", func() bool { return harness.Connect(addr) == nil })
	o.flags = append(flags, "-origin", "rtmp://"+addr+options)
	return o
}

func (o *virtualHosts) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	tcURL, _ := url.Parse(r.FormValue("tcurl"))
	call, name := r.FormValue("call"), tcURL.Hostname()+"-"+r.FormValue("name")
	if call == "publish" && tcURL.Hostname() == "paid.test" && r.FormValue("key") != "good" {
		w.WriteHeader(http.StatusForbidden)
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.calls[call+" "+name] = append(o.calls[call+" "+name], r.Form)
	w.Header().Set("Location", name)
	w.WriteHeader(http.StatusFound)
}

// await returns the accepted calls of a kind, once there is one.
func (o *virtualHosts) await(call string) (all []url.Values) {
	o.t.Helper()
	proxytest.WaitFor(o.t, call, func() bool {
		o.mu.Lock()
		defer o.mu.Unlock()
		all = o.calls[call]
		return len(all) > 0
	})
	return all
}

func (e ingestEdge) encodeAt(hostAndApp, name string, mark byte) {
	c := harness.DialRTMPApp(e.t, e.rtmp, hostAndApp, "publish", name)
	proxytest.Go(e.t, func(ctx context.Context) { c.SendFrames(ctx, mark, func() bool { return false }) })
}

// awaitStatus fails the test unless the first status of the stream of c has the given code.
func awaitStatus(t *testing.T, c *harness.RTMPClient, code string) {
	t.Helper()
	for {
		m, err := c.Read()
		proxytest.Must(t, err)
		if text := fmt.Sprint(m); strings.Contains(text, "NetStream.") {
			if !strings.Contains(text, code) {
				t.Errorf("got %s, want %s", text, code)
			}
			return
		}
	}
}

// readAt returns up to limit bytes of a page, as requested under a host name.
func (e ingestEdge) readAt(host, path string, limit int64) []byte {
	e.t.Helper()
	req, _ := http.NewRequest(http.MethodGet, "http://"+e.host+harness.HTTPPort+path, nil)
	req.Host = host
	res, err := oneShot.Do(req)
	proxytest.Must(e.t, err)
	defer res.Body.Close()
	body, err := io.ReadAll(io.LimitReader(res.Body, limit))
	if err != nil || res.StatusCode != http.StatusOK {
		e.t.Fatalf("%s%s: %s, %v", host, path, res.Status, err)
	}
	return body
}

// wantMark plays /live/show under a host name in four protocols.
func (e ingestEdge) wantMark(host string, mark byte) {
	t, frame := e.t, []byte{0x41, 0x9a, mark}
	if au := harness.DialRTMPApp(t, e.rtmp, host+"/live", "play", "show").Frame(t).AU; au[len(au)-1] != mark {
		t.Errorf("RTMP at %s has the frame %x", host, au)
	}
	if !bytes.Contains(e.readAt(host+":80", "/live/show.flv", 1000), frame) {
		t.Errorf("HTTP-FLV at %s has another stream", host)
	}
	list := e.readAt(host, "/live/show/plain.m3u8", 1<<20)
	for !bytes.Contains(list, []byte("#EXTINF")) {
		list = e.readAt(host, "/live/show/"+string(firstURI.Find(list)), 1<<20)
	}
	if segment := string(firstURI.Find(list)); !bytes.Contains(e.readAt(host, "/live/show/"+segment, 1<<20), frame) {
		t.Errorf("HLS at %s has another stream", host)
	}
	conn, err := net.Dial("tcp", e.host+harness.RTSPPort)
	proxytest.Must(t, err)
	w, err := edgetest.Open(rtspclient.Options{URL: "rtsp://" + host + "/live/show", Conn: conn})
	proxytest.Must(t, err)
	t.Cleanup(w.Leave)
	edgetest.WaitForPackets(t, []*edgetest.Watcher{w}, 0, 5)
	hasMark := func(p edgetest.Packet) bool { return bytes.HasSuffix(p.Head, frame) }
	if !slices.ContainsFunc(w.Received(0), hasMark) {
		t.Errorf("RTSP at %s has another stream", host)
	}
}

var firstURI = regexp.MustCompile(`(?m)^[^#\n]+$`)

func TestVirtualHostsStayApart(t *testing.T) {
	t.Parallel()
	origin := newVirtualHosts(t, "", "-origin.host", "preserve")
	a, b := origin.startCluster()
	awaitStatus(t, harness.DialRTMPApp(t, a.rtmp, "paid.test/live", "publish", "show"), "Publish.Denied")
	marks := map[string]byte{"paid.test": 0xaa, "free.test": 0xbb}
	for host, mark := range marks {
		a.encodeAt(host+"/live", "show?key=good", mark)
		origin.await("publish " + host + "-show")
	}
	for host, mark := range marks {
		a.wantMark(host, mark)
		b.wantMark(host, mark)
		if pulls := origin.await("play " + host + "-show"); len(pulls) != 1 {
			t.Errorf("%s is pulled %d times", host, len(pulls))
		}
	}
	pid := 0
	out, err := a.upgrade()
	if _, scanErr := fmt.Sscanf(out, "process %d serves", &pid); err != nil || scanErr != nil {
		t.Fatalf("weir upgrade: %v\n%s", err, out)
	}
	a.stopAtCleanup(pid)
	for host, mark := range marks {
		a.wantMark(host, mark)
	}
	if a.countInLog("several host names") > 0 {
		t.Error("the edge warns although it preserves host names")
	}
}

func TestVirtualHostDoesNotGetThePastOfAnother(t *testing.T) {
	t.Parallel()
	origin := newVirtualHosts(t, "", "-origin.host", "preserve")
	e := origin.startEdge("-timeshift", "/live/=1h", "-timeshift.dir", t.TempDir())
	since := fmt.Sprint("?utc=", time.Now().Unix())
	e.encodeAt("/live", "show", 1)
	harness.DialRTMP(t, e.rtmp, "play", "show").Frame(t)
	statusAt := func(host, path string) int {
		req, _ := http.NewRequest(http.MethodGet, "http://"+e.host+harness.HTTPPort+path, nil)
		req.Host = host
		res, err := oneShot.Do(req)
		proxytest.Must(t, err)
		res.Body.Close()
		return res.StatusCode
	}
	for _, path := range []string{"/live/show/index.m3u8" + since, "/live/show/clip.ts" + since + "&duration=4"} {
		proxytest.WaitFor(t, path+" is recorded", func() bool { return statusAt(e.host, path) == http.StatusOK })
		if got := statusAt("other.test", path); got != http.StatusNotFound {
			t.Errorf("%s at another host: status %d", path, got)
		}
	}
}

func TestOriginGetsTheApplicationAsSent(t *testing.T) {
	t.Parallel()
	const options = "#page-url=https://site.test/a,swf-url=https://site.test/a.swf"
	origin := newVirtualHosts(t, options, "-origin.host", "preserve")
	e := origin.startEdge()
	for name, app := range map[string]string{"a": "/live/_definst_", "b": "/live?k=1"} {
		e.encodeAt("h"+app, name, 1)
		origin.await("publish h-" + name)
		harness.DialRTMPApp(t, e.rtmp, "h"+app, "play", name).Frame(t)
		for _, call := range []string{"publish h-" + name, "play h-" + name} {
			c := origin.await(call)[0]
			got := []string{c.Get("tcurl"), c.Get("pageurl"), c.Get("swfurl")}
			want := []string{"rtmp://h" + harness.RTMPPort + app, "https://site.test/a", "https://site.test/a.swf"}
			if !slices.Equal(got, want) {
				t.Errorf("%s: got %q, want %q", call, got, want)
			}
		}
	}
}

func TestRulesJudgeThePathAtTheOrigin(t *testing.T) {
	t.Parallel()
	hook := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); bytes.Contains(body, []byte(`"live/secret"`)) {
			w.WriteHeader(http.StatusForbidden)
		}
	}))
	t.Cleanup(hook.Close)
	e := newVirtualHosts(t, "", "-admission.hook", hook.URL).startEdge()
	for _, app := range []string{"h/live/_definst_", "h/live...vhost...b"} {
		awaitStatus(t, harness.DialRTMPApp(t, e.rtmp, app, "publish", "secret"), "Publish.Denied")
		awaitStatus(t, harness.DialRTMPApp(t, e.rtmp, app, "play", "secret"), "Play.Unauthorized")
	}
	awaitStatus(t, harness.DialRTMP(t, e.rtmp, "publish", "_definst_/secret"), "Publish.Rejected")
}

func TestWarnsOnceOfSeveralHostNames(t *testing.T) {
	t.Parallel()
	e := newVirtualHosts(t, "").startEdge()
	for i, host := range []string{"a.test", "A.test", "127.0.0.1", "b.test", "c.test"} {
		awaitStatus(t, harness.DialRTMPApp(t, e.rtmp, host+"/live", "publish", fmt.Sprint(i)), "Publish.Start")
		if got := e.countInLog("several host names"); got != i/3 {
			t.Errorf("%d warnings after %s", got, host)
		}
	}
}
