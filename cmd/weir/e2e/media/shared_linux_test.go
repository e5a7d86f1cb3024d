//go:build e2e

package media

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy"
	"weir/proxy/proxytest"
)

// A countingRelay stands before an origin, and counts the requests for streams. It can fail like a dead origin.
type countingRelay struct {
	*httptest.Server
	open, total atomic.Int32
}

func startCountingRelay(t *testing.T, origin string) *countingRelay {
	c, to := &countingRelay{}, httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: origin})
	c.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/" {
			return
		}
		c.total.Add(1)
		c.open.Add(1)
		defer c.open.Add(-1)
		if name, value, ok := strings.Cut(r.URL.Query().Get("header"), ":"); ok {
			w.Header().Set(name, value)
		}
		if r.URL.Query().Has("locked") && r.Header.Get("X-Api-Key") == "" {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		to.ServeHTTP(w, r)
	}))
	t.Cleanup(c.kill)
	return c
}

func (c *countingRelay) kill() { c.Config.Close() }

// A download collects an endless response until the test ends.
type download struct {
	header http.Header
	mu     sync.Mutex
	body   []byte
}

func (d *download) Write(b []byte) (int, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.body = append(d.body, b...)
	return len(b), nil
}

func (d *download) bytes() []byte {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.body
}

// startDownload requests a URL, with a header such as "Name:value" unless that is empty.
func startDownload(t *testing.T, url, header string) *download {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	proxytest.Must(t, err)
	if name, value, ok := strings.Cut(header, ":"); ok {
		req.Header.Set(name, value)
	}
	res, err := http.DefaultClient.Do(req)
	proxytest.Must(t, err)
	d := &download{header: res.Header}
	proxytest.Go(t, func(context.Context) {
		defer res.Body.Close()
		io.Copy(d, res.Body)
	})
	if res.StatusCode != http.StatusOK {
		t.Fatalf("%s: %s", url, res.Status)
	}
	return d
}

func waitForMore(t *testing.T, size int, all ...*download) {
	t.Helper()
	var before []int
	for _, d := range all {
		before = append(before, len(d.bytes()))
	}
	for i, d := range all {
		proxytest.WaitFor(t, "more media", func() bool { return len(d.bytes()) > before[i]+size })
	}
}

// startStation returns the address of an Icecast server with MP3 at /live, and Vorbis at /live.ogg.
func startStation(t *testing.T) string {
	proxytest.Need(t, "icecast2", "icecast2")
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	addr := proxytest.ClosedAddr(t)
	proxytest.Start(t, exec.Command("icecast2", "-c", harness.IcecastConfig(t, addr)))
	proxytest.WaitFor(t, "Icecast listens", func() bool { return harness.Connect(addr) == nil })
	proxytest.Start(t, exec.Command("ffmpeg", "-v", "error", "-re", "-f", "lavfi", "-i", "anoisesrc",
		"-b:a", "320k", "-content_type", "audio/mpeg", "-ice_name", "Noise", "-password", harness.IcecastPassword,
		"-f", "mp3", "icecast://"+addr+"/live",
		"-content_type", "audio/ogg", "-password", harness.IcecastPassword, "icecast://"+addr+"/live.ogg"))
	for _, mount := range []string{"/live", "/live.ogg"} {
		proxytest.WaitFor(t, mount+" is on the air", func() bool {
			res, err := http.Get("http://" + addr + mount)
			return err == nil && res.Body.Close() == nil && res.StatusCode == http.StatusOK
		})
	}
	return addr
}

func waitForTitle(t *testing.T, station, title string, listeners []*download) {
	t.Helper()
	login := url.UserPassword("admin", harness.IcecastPassword).String()
	_, _, err := harness.Loopback(t).Get(
		"http://" + login + "@" + station + "/admin/metadata?mount=/live&mode=updinfo&song=" + title)
	proxytest.Must(t, err)
	for _, d := range listeners {
		proxytest.WaitFor(t, title, func() bool { return bytes.Contains(d.bytes(), []byte("StreamTitle='"+title)) })
	}
}

// waitForOnePull returns the index of the origin that has the only open request.
func waitForOnePull(t *testing.T, origins [2]*countingRelay) int {
	t.Helper()
	proxytest.WaitFor(t, "one pull", func() bool { return origins[0].open.Load()+origins[1].open.Load() == 1 })
	return int(origins[1].open.Load())
}

func TestIcecastMountIsShared(t *testing.T) {
	t.Parallel()
	stations := []string{startStation(t), startStation(t)}
	origins := [2]*countingRelay{startCountingRelay(t, stations[0]), startCountingRelay(t, stations[1])}
	fleet := harness.StartFleet(t, 2, "-origin", origins[0].URL, "-origin", origins[1].URL)
	a, b := startDownload(t, "http://"+stations[0]+"/live", ""), startDownload(t, "http://"+stations[1]+"/live", "")
	waitForMore(t, 64<<10, a, b)
	var listeners []*download
	for _, e := range slices.Concat(fleet.Edges, fleet.Edges) {
		past := slices.Concat(a.bytes(), b.bytes())
		d := startDownload(t, e.HTTP+"/live?header=X-Station:1", "Icy-MetaData:1")
		if h := d.header; !slices.Equal(h["Icy-Name"], []string{"Noise"}) || h.Get("X-Station") != "1" {
			t.Errorf("the header is not the origin's: %v", h)
		}
		proxytest.WaitFor(t, "audio", func() bool { return len(d.bytes()) > 1000 })
		if *harness.Strict && !bytes.Contains(past, d.bytes()[:1000]) {
			t.Errorf("listener %d starts without a burst", len(listeners))
		}
		listeners = append(listeners, d)
	}
	pulled := waitForOnePull(t, origins)
	waitForTitle(t, stations[pulled], "First", listeners)
	if got := fleet.Edges[0].List("/streams", "path", "urls"); !slices.Contains(got, "/live map[]") {
		t.Errorf("the API lists %q", got)
	}
	origins[pulled].kill()
	waitForTitle(t, stations[1-pulled], "Second", listeners)

	edge := fleet.Pullers()[0]
	edge.Upgrade()
	listeners = append(listeners, startDownload(t, edge.HTTP+"/live?header=X-Station:1", "Icy-MetaData:1"))
	waitForTitle(t, stations[1-pulled], "Third", listeners)
	waitForOnePull(t, origins)
}

func TestPersonalOrUnsupportedMountIsProxied(t *testing.T) {
	t.Parallel()
	station := startStation(t)
	for name, c := range map[string]struct{ target, header, flag string }{
		"Vorbis":      {target: "/live.ogg"},
		"password":    {target: "/live", header: "Authorization:Basic YTpi"},
		"cookie":      {target: "/live", header: "Cookie:id=1"},
		"key":         {target: "/live?locked", header: "X-Api-Key:1"},
		"sets cookie": {target: "/live?header=Set-Cookie:id"},
		"private":     {target: "/live?header=Cache-Control:private"},
		"varies":      {target: "/live?header=Vary:Accept-Language"},
		"rule":        {target: "/live", flag: "-rule=/live#ttl=0"},
	} {
		t.Run(name, func(t *testing.T) {
			origin := startCountingRelay(t, station)
			n := harness.StartNode(t, strings.Fields("-http=127.0.0.1:0 -origin "+origin.URL+" "+c.flag)...)
			for range 2 {
				d := startDownload(t, "http://"+n.Front.HTTPAddr().String()+c.target, c.header)
				proxytest.WaitFor(t, "audio", func() bool { return len(d.bytes()) > 0 })
				if d.header["Cache-Status"] == nil {
					t.Errorf("the response does not come from the next mode: %v", d.header)
				}
			}
		})
	}
}

// frameHashes returns the checksums of a track's frames without the last, which may be cut off. It also checks that
// their times advance evenly.
func frameHashes(t *testing.T, media []byte, track string) string {
	cmd := exec.Command("ffprobe", "-v", "error", "-select_streams", track, "-show_data_hash", "crc32",
		"-show_entries", "packet=dts_time,data_hash", "-of", "default=nw=1", "-")
	cmd.Stdin = bytes.NewReader(media)
	out, err := cmd.Output()
	proxytest.Must(t, err)
	var hashes []string
	var last float64
	for _, line := range strings.Fields(string(out)) {
		switch name, value, _ := strings.Cut(line, "="); name {
		case "data_hash":
			hashes = append(hashes, value)
		case "dts_time":
			at, _ := strconv.ParseFloat(value, 64)
			if len(hashes) > 0 && (at <= last || at > last+0.2) {
				t.Errorf("track %s jumps from %v to %v s", track, last, at)
			}
			last = at
		}
	}
	return strings.Join(hashes[:len(hashes)-1], " ")
}

func TestEndlessVideoIsShared(t *testing.T) {
	t.Parallel()
	proxytest.Need(t, "ffprobe", "ffmpeg")
	for _, path := range []string{harness.LivePath + ".ts", harness.LivePath + ".flv"} {
		t.Run(path, func(t *testing.T) {
			t.Parallel()
			server, _ := harness.StartEdge(t, "-http=127.0.0.1:0")
			addr := server.Front.HTTPAddr().String()
			direct := startDownload(t, "http://"+addr+path, "")
			origins := [2]*countingRelay{startCountingRelay(t, addr), startCountingRelay(t, addr)}
			n := harness.StartNode(t, "-http=127.0.0.1:0", "-origin", origins[0].URL, "-origin", origins[1].URL)
			url := "http://" + n.Front.HTTPAddr().String() + path
			first := startDownload(t, url, "")
			proxytest.WaitFor(t, "the viewer moves", func() bool { return len(harness.OnlyFeed(n).Viewers) == 1 })
			requests := origins[0].total.Load() + origins[1].total.Load()
			second := startDownload(t, url, "")
			pulled := waitForOnePull(t, origins)
			if origins[0].total.Load()+origins[1].total.Load() != requests+1 {
				t.Error("the second viewer has not caused exactly one check at an origin")
			}
			waitForMore(t, 6<<10, first, second)
			got := [][]byte{first.bytes(), second.bytes()}
			origins[pulled].kill()
			proxytest.WaitFor(t, "the failover", func() bool { return origins[1-pulled].open.Load() == 1 })
			waitForMore(t, 6<<10, first, second, direct)
			for _, track := range []string{"v", "a"} {
				want := frameHashes(t, direct.bytes(), track)
				for i, media := range got {
					if !strings.Contains(want, frameHashes(t, media, track)) {
						t.Errorf("viewer %d has other frames than the origin in track %s", i, track)
					}
				}
			}
		})
	}
}

// A file that arrives at the pace of a live stream differs from one only in that it always starts alike.
func TestSlowFileIsNotShared(t *testing.T) {
	t.Parallel()
	file, err := os.ReadFile(harness.ClipPath())
	proxytest.Must(t, err)
	file = file[:len(file)-7] // it ends within a packet
	var requests atomic.Int32
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		w.Header().Set("Content-Type", "video/mp2t")
		w.Write(file[:len(file)/2])
		for piece := range slices.Chunk(file[len(file)/2:], 100) {
			w.Write(piece)
			w.(http.Flusher).Flush()
			if requests.Load() < 3 { // until the second probe
				proxy.Sleep(r.Context(), 50*time.Millisecond)
			}
		}
	}))
	t.Cleanup(origin.Close)
	n := harness.StartNode(t, "-http=127.0.0.1:0", "-origin", origin.URL, "-origin.health-interval=0")
	_, got, err := harness.Loopback(t).Get("http://" + n.Front.HTTPAddr().String() + "/film.ts")
	if feed := harness.OnlyFeed(n); err != nil || !bytes.Equal(got, file) || feed.Path != "" {
		t.Errorf("got %d of %d bytes, error %v, feed %q", len(got), len(file), err, feed.Path)
	}
}
