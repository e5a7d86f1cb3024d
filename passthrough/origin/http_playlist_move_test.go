package origin

import (
	"fmt"
	"net/http"
	"path"
	"strings"
	"sync"
	"testing"
	"time"

	"weir/passthrough/internal/httpclient"
	"weir/proxy/format/playlist"
	"weir/proxy/policy/renumber"
	"weir/proxy/proxytest"
)

// An ingestPair is two origins that write HLS like SRS, with segments of 5 s and a session for each viewer, for the
// encoder that one of them has. Its clock advances only in run.
type ingestPair struct {
	t       *testing.T
	origins []*liveOrigin

	mu       sync.Mutex
	now      time.Time
	written  [2][]string // the lines of each segment
	sessions map[string]bool

	media map[uint64]string // by the viewer's sequence number
	last  *playlist.HLS
}

func newIngestPair(t *testing.T) *ingestPair {
	p := &ingestPair{t: t, now: time.Now(), sessions: map[string]bool{}, media: map[uint64]string{}}
	for i := range 2 {
		o := newLiveOrigin(t, 0)
		o.hook = func(w http.ResponseWriter, r *http.Request) bool { p.serve(i, w, r); return true }
		p.origins = append(p.origins, o)
	}
	return p
}

func (p *ingestPair) serve(i int, w http.ResponseWriter, r *http.Request) {
	p.mu.Lock()
	defer p.mu.Unlock()
	session, first := fmt.Sprint(i, r.URL.RawQuery), max(0, len(p.written[i])-4)
	switch {
	case len(p.written[i]) == 0:
		http.NotFound(w, r)
	case path.Ext(r.URL.Path) == ".ts":
		fmt.Fprintf(w, "%c%s", 'a'+i, strings.TrimSuffix(path.Base(r.URL.Path), ".ts"))
	case !p.sessions[session]:
		p.sessions[session] = true
		fmt.Fprint(w, "#EXTM3U\n#EXT-X-STREAM-INF:BANDWIDTH=1\ns.m3u8?hls_ctx=x\n")
	default:
		fmt.Fprintf(w, "#EXTM3U\n#EXT-X-TARGETDURATION:5\n#EXT-X-MEDIA-SEQUENCE:%d\n%s", first,
			strings.Join(p.written[i][first:], ""))
	}
}

func (p *ingestPair) edge() *Balancer {
	b := balancer(p.t, "-origin", p.origins[0].URL, "-origin", p.origins[1].URL, "-origin", "rtmp://127.0.0.1:1")
	b.table.setProbing(true)
	b.router.streams.Now = func() time.Time { return p.now }
	return liveBalancer(p.t, b, p.origins...)
}

func (p *ingestPair) write(origin int, isFirst bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	lines := fmt.Sprintf("#EXTINF:5,\n%d.ts?hls_ctx=x\n", len(p.written[origin]))
	if isFirst {
		lines = "#EXT-X-DISCONTINUITY\n" + lines
	}
	p.written[origin] = append(p.written[origin], lines)
}

// run lets an origin write two segments for a new encoder, while a viewer reloads the playlist each second. It returns
// the viewer's new segments, each with its discontinuity number and the second at which it appeared.
func (p *ingestPair) run(b *Balancer, origin int) string {
	var all []string
	for second := 1; second <= 10; second++ {
		p.now = p.now.Add(time.Second)
		if second%5 == 0 {
			p.write(origin, second == 5)
		}
		for _, segment := range p.reload(b) {
			all = append(all, fmt.Sprint(segment, "@", second))
		}
	}
	return strings.Join(all, " ")
}

func (p *ingestPair) reload(b *Balancer) (added []string) {
	_, text := fetchText(p.t, b, "GET", "/hls/s.m3u8?hls_ctx=x")
	h, err := playlist.ReadHLS([]byte(text))
	proxytest.Must(p.t, err)
	if old := p.last; old != nil && (h.Sequence < old.Sequence || h.Next() < old.Next() || h.Sequence > old.Next()) {
		p.t.Fatalf("the segments %d to %d are followed by\n%s", old.Sequence, old.Next()-1, text)
	}
	p.last = h
	for i, s := range h.Segments {
		if n := renumber.NumbersOf(h, i); p.media[n.Sequence] == "" {
			_, p.media[n.Sequence] = fetchText(p.t, b, "GET", "/hls/"+s.URI)
			added = append(added, fmt.Sprint(p.media[n.Sequence], "/", n.Discontinuity))
		}
	}
	return added
}

func TestPlaylistContinuesAfterAMove(t *testing.T) {
	for _, age := range []int{5, 500} { // in segments
		for _, isKilled := range []bool{false, true} {
			p := newIngestPair(t)
			b := p.edge()
			for i := range age {
				p.write(0, i == 0)
			}
			fetchText(t, b, "GET", "/hls/s.m3u8")
			p.reload(b)
			want := "b0/1@7 b1/1@10"
			if isKilled {
				p.origins[0].kill()
				want = "b0/1@5 b1/1@10"
			}
			if got := p.run(b, 1); got != want {
				t.Errorf("at %d segments, killed %v: got %s, want %s", age, isKilled, got, want)
			}

			p.origins[0].revive(b, 0)
			other := p.edge()
			other.PlaylistOffsets().Merge(b.PlaylistOffsets().All())
			if _, media := fetchText(t, other, "GET", "/hls/"+p.last.Segments[1].URI); media != "b1" {
				t.Errorf("an edge that has not served the playlist gets the segment %s", media)
			}
			p.reload(other)
			if got, want := p.run(other, 0), fmt.Sprintf("a%d/2@7 a%d/2@10", age, age+1); got != want {
				t.Errorf("back at the first origin, through another edge: got %s, want %s", got, want)
			}
		}
	}
}

// The origin dies together with the process that has fetched the playlist, or it hangs.
func TestPlaylistContinuesAfterASecondFault(t *testing.T) {
	f := func(name string, fault func(p *ingestPair, old *Balancer) *Balancer) {
		p := newIngestPair(t)
		b := p.edge()
		for i := range 100 {
			p.write(0, i == 0)
		}
		p.reload(b)
		b = fault(p, b)
		p.now = p.now.Add(7 * time.Second)
		p.write(1, true)
		if got := fmt.Sprint(p.reload(b)); got != "[b0/1]" {
			t.Errorf("%s: the new segments are %s", name, got)
		}
	}
	f("upgrade", func(p *ingestPair, old *Balancer) *Balancer {
		b := p.edge()
		p.origins[0].kill()
		b.PlaylistOffsets().Restore(old.PlaylistOffsets().Snapshot())
		return b
	})
	f("owner", func(p *ingestPair, owner *Balancer) *Balancer {
		const url = "/hls/s.m3u8?hls_ctx=x"
		b := p.edge()
		code, text := fetchText(t, owner, "GET", url)
		res := &http.Response{StatusCode: code, Header: http.Header{}}
		b.FollowPlaylist(newRequest(t, "GET", url, nil), res, []byte(text))
		p.origins[0].kill()
		p.reload(b)
		return b
	})
	f("hang", func(p *ingestPair, b *Balancer) *Balancer {
		p.origins[0].hook = func(_ http.ResponseWriter, r *http.Request) bool { <-r.Context().Done(); return true }
		b.table.all()[0].headerLatency = httpclient.Latency{}
		p.reload(b)
		return b
	})
}
