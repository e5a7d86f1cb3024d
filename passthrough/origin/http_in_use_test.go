package origin

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
)

// A falteringOrigin serves one body at all paths, and may pause.
type falteringOrigin struct {
	mu          sync.Mutex
	content     func() (body string, modified time.Time)
	etag        string
	silentUntil time.Time
	isDown      bool
}

func (o *falteringOrigin) change(f func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	f()
}

func (o *falteringOrigin) pause(d time.Duration) {
	o.change(func() { o.silentUntil = time.Now().Add(d) })
}

func (o *falteringOrigin) serve(content func() (string, time.Time)) {
	o.change(func() { o.content = content })
}

func (o *falteringOrigin) dial(ctx context.Context) (net.Conn, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.isDown {
		return nil, &net.OpError{Op: "dial", Err: net.ErrClosed}
	}
	near, far := net.Pipe()
	go o.respond(ctx, far, o.silentUntil)
	return near, nil
}

func (o *falteringOrigin) respond(ctx context.Context, c net.Conn, at time.Time) {
	defer c.Close()
	r, err := http.ReadRequest(bufio.NewReader(c))
	if err != nil || !proxy.Sleep(ctx, time.Until(at)) {
		return
	}
	w := httptest.NewRecorder()
	w.Header().Set("Date", time.Now().UTC().Format(http.TimeFormat))
	o.change(func() {
		if o.etag != "" {
			w.Header().Set("Etag", o.etag)
		}
		body, modified := o.content()
		http.ServeContent(w, r, "", modified, strings.NewReader(body))
	})
	res := w.Result()
	res.Close = true
	var response bytes.Buffer
	res.Write(&response)
	c.Write(response.Bytes())
}

// withSpare runs f on simulated time with two origins, and a folder whose requests go to the first.
func withSpare(t *testing.T, f func(t *testing.T, b *Balancer, dir string, used, spare *falteringOrigin)) {
	synctest.Test(t, func(t *testing.T) {
		b := balancer(t, "-origin.health-interval=0", "-origin", "http://a", "-origin", "http://b")
		origins := map[byte]*falteringOrigin{'a': {}, 'b': {}}
		b.Dial = func(_ context.Context, _, addr string) (net.Conn, error) { return origins[addr[0]].dial(t.Context()) }
		f(t, b, dirPreferring(t, b, 0), origins['a'], origins['b'])
	})
}

// broadcast returns the manifest of an encoder as of the time that at returns.
func broadcast(name string, at func() time.Time, isEnded bool) func() (string, time.Time) {
	return func() (string, time.Time) {
		n := at().Unix() / 2
		if strings.HasSuffix(name, ".mpd") {
			kind := map[bool]string{false: "dynamic", true: "static"}[isEnded]
			return fmt.Sprintf(`<MPD type=%q><Period><SegmentTemplate><SegmentTimeline><S t="%d" d="2"/>`+
				`</SegmentTimeline></SegmentTemplate></Period></MPD>`, kind, 2*n), at()
		}
		text := fmt.Sprintf("#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXT-X-MEDIA-SEQUENCE:%d\n#EXTINF:2,\n%d.ts\n", n, n)
		if isEnded {
			text += "#EXT-X-ENDLIST\n"
		}
		return text, at()
	}
}

func running(name string) func() (string, time.Time) { return broadcast(name, time.Now, false) }

func endedAt(name string, end time.Time) func() (string, time.Time) {
	return broadcast(name, func() time.Time { return end }, true)
}

// A reloader is a player that revalidates its manifest.
type reloader struct {
	b        *Balancer
	url      string
	modified string
	hasEnded bool
}

// reload returns how long the response has taken, and whether there was one.
func (p *reloader) reload(t *testing.T) (took time.Duration, ok bool) {
	began, req := time.Now(), newRequest(t, http.MethodGet, p.url, nil)
	if p.modified != "" {
		req.Header.Set("If-Modified-Since", p.modified)
	}
	res, err := p.b.RoundTrip(req)
	if err != nil {
		return time.Since(began), false
	}
	defer res.Body.Close()
	text, _ := io.ReadAll(res.Body)
	if res.StatusCode == http.StatusOK {
		p.modified = res.Header.Get("Last-Modified")
	}
	p.hasEnded = p.hasEnded || bytes.Contains(text, []byte("ENDLIST")) || bytes.Contains(text, []byte("static"))
	return time.Since(began), true
}

func (p *reloader) play(t *testing.T, d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); {
		p.reload(t)
		<-time.After(2 * time.Second)
	}
}

var liveManifests = []string{"/index.m3u8", "/index.mpd"}

func TestOldEndedPlaylistOfASpareDoesNotEndTheBroadcast(t *testing.T) {
	for _, name := range liveManifests {
		for _, hiccup := range []time.Duration{3 * time.Second, 8 * time.Second, 25 * time.Second, 45 * time.Second} {
			withSpare(t, func(t *testing.T, b *Balancer, dir string, used, spare *falteringOrigin) {
				used.serve(running(name))
				spare.serve(endedAt(name, time.Now().Add(-20*time.Second)))
				p := &reloader{b: b, url: dir + name}
				p.play(t, 10*time.Second)
				used.pause(hiccup)
				p.play(t, hiccup+time.Minute)
				modified, _ := http.ParseTime(p.modified)
				if age := time.Since(modified); p.hasEnded || age > 4*time.Second {
					t.Errorf("%s after %v: ended: %v; the manifest is %v old", name, hiccup, p.hasEnded, age)
				}
			})
		}
	}
}

// These look most like an old, ended playlist, and do not wait for the slow origin.
func TestUsableManifestOfASpareWinsTheHedge(t *testing.T) {
	lagging := func() time.Time { return time.Now().Add(-4 * time.Second) }
	for _, name := range liveManifests {
		for situation, spareHas := range map[string]func() func() (string, time.Time){
			"the same broadcast": func() func() (string, time.Time) { return running(name) },
			"a lagging one":      func() func() (string, time.Time) { return broadcast(name, lagging, false) },
			"the real end":       func() func() (string, time.Time) { return endedAt(name, time.Now()) },
		} {
			withSpare(t, func(t *testing.T, b *Balancer, dir string, used, spare *falteringOrigin) {
				used.serve(running(name))
				spare.serve(running(name))
				p := &reloader{b: b, url: dir + name}
				p.play(t, 10*time.Second)
				used.pause(time.Minute)
				spare.serve(spareHas())
				took, ok := p.reload(t)
				if !ok || took > 4*time.Second || p.hasEnded != (situation == "the real end") {
					t.Errorf("%s with %s: after %v, response: %v, ended: %v", name, situation, took, ok, p.hasEnded)
				}
			})
		}
	}
}

func TestEndAtTheOriginInUseIsServedAtOnce(t *testing.T) {
	for _, name := range liveManifests {
		for _, age := range []time.Duration{0, time.Hour} { // a recording has earlier numbers
			withSpare(t, func(t *testing.T, b *Balancer, dir string, used, spare *falteringOrigin) {
				used.serve(running(name))
				spare.serve(endedAt(name, time.Now().Add(-20*time.Second)))
				p := &reloader{b: b, url: dir + name}
				p.play(t, 10*time.Second)
				used.serve(func() (string, time.Time) {
					text, _ := endedAt(name, time.Now().Add(-age))()
					return text, time.Now()
				})
				if took, _ := p.reload(t); took > 0 || !p.hasEnded {
					t.Errorf("%s that ends %v ago: ended: %v after %v", name, age, p.hasEnded, took)
				}
			})
		}
	}
}

func TestRecordingAtASpareReplacesTheBroadcastOfAHungOrigin(t *testing.T) {
	const name = "/index.m3u8"
	for _, isGenerated := range []bool{false, true} { // an old, generated playlist always has the date of the response
		withSpare(t, func(t *testing.T, b *Balancer, dir string, used, spare *falteringOrigin) {
			used.serve(running(name))
			spare.serve(running(name))
			p := &reloader{b: b, url: dir + name}
			p.play(t, 10*time.Second)
			used.pause(time.Minute)
			text, _ := endedAt(name, time.Now().Add(-time.Hour))()
			written := time.Now()
			spare.serve(func() (string, time.Time) {
				if isGenerated {
					return text, time.Now()
				}
				return text, written
			})
			<-time.After(2 * time.Second)
			p.play(t, 20*time.Second)
			if p.hasEnded == isGenerated {
				t.Errorf("generated: %v, ended: %v", isGenerated, p.hasEnded)
			}
		})
	}
}

func TestEndedPlaylistOfASpareIsServedIfTheOriginInUseIsDown(t *testing.T) {
	const name = "/index.m3u8"
	withSpare(t, func(t *testing.T, b *Balancer, dir string, used, spare *falteringOrigin) {
		used.serve(running(name))
		spare.serve(endedAt(name, time.Now().Add(-20*time.Second)))
		p := &reloader{b: b, url: dir + name}
		p.play(t, 10*time.Second)
		used.change(func() { used.isDown = true })
		if took, ok := p.reload(t); took > 0 || !ok {
			t.Errorf("response: %v after %v", ok, took)
		}
		p.play(t, 20*time.Second) // the last live version is served first
		if !p.hasEnded {
			t.Error("the broadcast has not ended")
		}
	})
}

func TestSlowSliceLosesOnlyToItsOwnVersion(t *testing.T) {
	const hiccup = 8 * time.Second
	modified := time.Date(1990, time.January, 1, 0, 0, 0, 0, time.UTC)
	file := func() (string, time.Time) { return strings.Repeat("x", 5000), modified }
	f := func(etag, otherTag string) {
		withSpare(t, func(t *testing.T, b *Balancer, dir string, used, spare *falteringOrigin) {
			used.content, used.etag = file, etag
			spare.content, spare.etag = file, otherTag
			for range 20 { // the origin is usually fast
				fetchText(t, b, http.MethodGet, dir+"/movie.mp4", "Range", "bytes=0-999")
			}
			used.pause(hiccup)
			req := newRequest(t, http.MethodGet, dir+"/movie.mp4", nil)
			req.Header.Set("Range", "bytes=1000-1999")
			var opts proxy.FetchOptions
			if strings.HasPrefix(etag, "W/") {
				opts.Version = &proxy.FileVersion{ETag: etag, LastModified: modified.Format(http.TimeFormat)}
			} else {
				req.Header.Set("If-Range", etag)
			}
			began := time.Now()
			res, err := b.Fetch(req, opts)
			if err != nil {
				t.Fatalf("%s beside %s: %v", etag, otherTag, err)
			}
			defer res.Body.Close()
			got, took, mustWait := res.Header.Get("Etag"), time.Since(began), etag != otherTag
			if res.StatusCode != http.StatusPartialContent || got != etag || (took >= hiccup) != mustWait {
				t.Errorf("%s beside %s: %s with %s after %v", etag, otherTag, res.Status, got, took)
			}
		})
	}
	f(`"a"`, `"b"`)
	f(`"a"`, `"a"`)
	f(`W/"a"`, `W/"b"`)
	f(`W/"a"`, `W/"a"`)
}

func TestHungMirrorDoesNotKeepViewersFromAnotherVersion(t *testing.T) {
	file := func() (string, time.Time) { return strings.Repeat("x", 5000), time.Time{} }
	for canRestart, want := range map[bool]time.Duration{true: 2 * time.Second, false: 10 * time.Second} {
		withSpare(t, func(t *testing.T, b *Balancer, dir string, used, spare *falteringOrigin) {
			used.content, used.etag = file, `"a"`
			spare.content, spare.etag = file, `"b"`
			for range 20 {
				fetchText(t, b, http.MethodGet, dir+"/movie.mp4", "Range", "bytes=0-999")
			}
			used.pause(time.Hour)
			req := newRequest(t, http.MethodGet, dir+"/movie.mp4", nil)
			req.Header.Set("Range", "bytes=1000-1999")
			req.Header.Set("If-Range", `"a"`)
			began := time.Now()
			res, err := b.Fetch(req, proxy.FetchOptions{CanRestart: canRestart})
			if err != nil {
				t.Fatal(err)
			}
			defer res.Body.Close()
			if got, took := res.Header.Get("Etag"), time.Since(began); got != `"b"` || took > want {
				t.Errorf("can restart: %v: %s after %v", canRestart, got, took)
			}
		})
	}
}
