package origin

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"weir/proxy/format/playlist"
)

// A liveOrigin serves a six-segment live playlist and its segments in any directory. The target duration is long, so
// that playlists do not expire on a slow machine.
type liveOrigin struct {
	*httptest.Server
	first atomic.Uint64 // media sequence number of the first segment
	tags  string        // more lines of the playlist
	down  atomic.Bool
	asked atomic.Int64
	last  atomic.Pointer[http.Request]
	hook  func(w http.ResponseWriter, r *http.Request) bool // optional; returns true if it has handled the request
}

func newLiveOrigin(t testing.TB, first uint64) *liveOrigin {
	o := &liveOrigin{}
	o.first.Store(first)
	o.Server = httptest.NewServer(o)
	t.Cleanup(o.Close)
	return o
}

func (o *liveOrigin) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if o.down.Load() {
		panic(http.ErrAbortHandler)
	}
	o.asked.Add(1)
	o.last.Store(r)
	if o.hook != nil && o.hook(w, r) {
		return
	}
	first := o.first.Load()
	if strings.HasSuffix(r.URL.Path, ".m3u8") {
		_, _ = io.WriteString(w, livePlaylist(first, 6)+o.tags)
		return
	}
	var n uint64
	if _, err := fmt.Sscanf(r.URL.Path[strings.LastIndex(r.URL.Path, "/"):], "/seg%d.ts", &n); err != nil ||
		n < first || n >= first+6 {
		http.NotFound(w, r)
		return
	}
	fmt.Fprint(w, n)
}

func livePlaylist(first uint64, segments int) string {
	var b strings.Builder
	fmt.Fprintf(&b, "#EXTM3U\n#EXT-X-VERSION:3\n#EXT-X-TARGETDURATION:60\n#EXT-X-MEDIA-SEQUENCE:%d\n", first)
	for i := range segments {
		fmt.Fprintf(&b, "#EXTINF:2.0,\nseg%d.ts\n", first+uint64(i))
	}
	return b.String()
}

// fixNumbers makes the playlists of origins ones that cannot be renumbered.
func fixNumbers(origins ...*liveOrigin) {
	for _, o := range origins {
		o.tags = "#EXT-X-SERVER-CONTROL:CAN-BLOCK-RELOAD=YES\n"
	}
}

func (o *liveOrigin) addr() string { return strings.TrimPrefix(o.URL, "http://") }

// kill closes all connections and refuses new ones until revive is called.
func (o *liveOrigin) kill() {
	o.down.Store(true)
	o.CloseClientConnections()
}

// revive restarts the origin at the given media sequence number.
func (o *liveOrigin) revive(b *Balancer, first uint64) {
	o.first.Store(first)
	o.down.Store(false)
	resetHealth(b)
}

// liveBalancer makes b's dials fail for origins that have been killed.
func liveBalancer(t testing.TB, b *Balancer, origins ...*liveOrigin) *Balancer {
	t.Helper()
	down := map[string]*atomic.Bool{}
	for _, o := range origins {
		down[o.addr()] = &o.down
	}
	dial := new(net.Dialer).DialContext
	b.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		if down[addr].Load() {
			return nil, syscall.ECONNREFUSED
		}
		return dial(ctx, network, addr)
	}
	t.Cleanup(func() { closeIdle(b) })
	return withLongTimeouts(b)
}

// withLongTimeouts raises b's latency estimates, so that a slow machine triggers no hedges or stall timeouts.
func withLongTimeouts(b *Balancer) *Balancer {
	for _, o := range b.table.all() {
		o.headerLatency.Observe(time.Hour)
		o.bodyLatency.Observe(time.Hour)
	}
	return b
}

// newLiveBalancer returns a Balancer for the given origins.
func newLiveBalancer(t testing.TB, origins ...*liveOrigin) *Balancer {
	t.Helper()
	var args []string
	for _, o := range origins {
		args = append(args, "-origin", o.URL)
	}
	return liveBalancer(t, balancer(t, append(args, "-origin.health-interval=0")...), origins...)
}

// dirPreferring returns a directory whose requests are routed to the i-th origin first.
func dirPreferring(t testing.TB, b *Balancer, i int) string {
	t.Helper()
	for n := range 1000 {
		dir := fmt.Sprintf("/live/%d", n)
		if all, err := b.table.candidates(selectionCriteria{protocol: httpProtocol, path: dir, stickyKey: dir,
			dryRun: true}); err == nil &&
			all[0] == b.table.all()[i] {
			return dir
		}
	}
	t.Fatal("no folder goes there")
	return ""
}

// fetchText sends a request through b and returns the status code and body.
func fetchText(t testing.TB, b *Balancer, method, url string, header ...string) (code int, body string) {
	t.Helper()
	req, err := http.NewRequestWithContext(context.WithoutCancel(t.Context()), method, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	res, err := b.RoundTrip(req)
	if err != nil {
		t.Errorf("%s %s: %v", method, url, err)
		return 0, ""
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err != nil {
		t.Errorf("%s %s: %v", method, url, err)
	}
	return res.StatusCode, string(text)
}

// sequence fetches a playlist and returns its media sequence number.
func sequence(t testing.TB, b *Balancer, url string) uint64 {
	t.Helper()
	code, body := fetchText(t, b, "GET", url)
	s, err := playlist.ReadHLS([]byte(body))
	if code != http.StatusOK || err != nil || s.Misnumbered {
		t.Errorf("%s: %d %q", url, code, body)
	}
	return s.Sequence
}

// ageProgress advances the clock of b's playlist positions by d.
func ageProgress(b *Balancer, d time.Duration) {
	now := b.router.streams.Now
	b.router.streams.Now = func() time.Time { return now().Add(d) }
}
