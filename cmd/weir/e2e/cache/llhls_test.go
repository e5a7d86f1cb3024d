//go:build e2e

package cache

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bluenviron/gohlslib/v2/pkg/playlist"

	"weir/cmd/weir/internal/harness"
)

// Any number of LL-HLS viewers with blocking requests cost the origin one request per part and one per playlist
// version.
func TestLowLatencyHLSViewersCostOneRequest(t *testing.T) {
	synctest.Test(t, runLLHLSViewers)
}

func runLLHLSViewers(t *testing.T) {
	const viewers, length = 100, 12 * time.Second
	origin := harness.NewCountingOrigin(harness.LowLatencyOrigin(t))
	client := cachingClient(t, origin)
	start := time.Now()
	end := start.Add(length)
	all := make([]*llhlsViewer, viewers)
	var wg sync.WaitGroup
	for i := range all {
		all[i] = &llhlsViewer{browserClient: newBrowserClient(client, i), bodies: map[string]harness.BodyHash{}}
		// offset from the moment when a part appears
		join := start.Add(time.Millisecond + time.Duration(i)*2*time.Second/time.Duration(viewers))
		wg.Go(func() { all[i].watch(t.Context(), join, end) })
	}
	wg.Wait()
	took := time.Since(start)
	checkLLHLSViewers(t, origin, all, length-2*time.Second) // the last viewer joined 2 s late

	origin.WantNoViewerData(t)
	media := origin.WantEachOnce(t, "media", func(requests string) bool { return strings.Contains(requests, ".mp4") })
	waited := origin.WantEachOnce(t, "playlist", func(requests string) bool {
		return strings.Contains(requests, "_HLS_msn=")
	})
	plain := origin.Requests(func(requests string) bool { return requests == all[0].list })[all[0].list]
	if atMost := int(took/(harness.LLHLSSegment/2)) + 2; plain > atMost && !*harness.Direct {
		t.Errorf("%d non-blocking playlist requests at the origin in %v, want at most %d: two per target duration",
			plain, took, atMost)
	}
	t.Logf("%d viewers in %v; at the origin: %d parts and segments, %d blocking and %d non-blocking playlist requests",
		viewers, took, media, waited, plain)
}

// checkLLHLSViewers checks that every viewer received the origin's bytes, for about length.
func checkLLHLSViewers(t testing.TB, origin *harness.CountingOrigin, viewers []*llhlsViewer, length time.Duration) {
	t.Helper()
	want := int(length / harness.LLHLSPart * 9 / 10)
	var problems []string
	for i, v := range viewers {
		if v.err != nil || len(v.bodies) < want {
			problems = append(problems, fmt.Sprintf("viewer %d: %v; got %d parts and segments, want %d or more", i,
				v.err, len(v.bodies), want))
		}
		for path, body := range v.bodies {
			if !origin.HasSent(path, body) {
				problems = append(problems, fmt.Sprintf("viewer %d: %s differs from the origin's response", i, path))
			}
		}
	}
	harness.ReportErrors(t, problems)
}

// An llhlsViewer follows parts and preload hints (draft-pantos-hls-rfc8216bis §6.3 and §6.2.6), and records a hash of
// each body.
type llhlsViewer struct {
	browserClient
	list string // path of the media playlist

	mu     sync.Mutex
	bodies map[string]harness.BodyHash // by path, without the query
	part   int                         // number of the newest part; 0 before the first
	err    error
}

// watch plays from the time join, and starts no request after end.
func (v *llhlsViewer) watch(ctx context.Context, join, end time.Time) {
	if !harness.SleepUntil(ctx, join) {
		v.err = ctx.Err()
		return
	}
	m, err := v.begin(ctx)
	for err == nil && time.Now().Before(end) {
		m, err = v.next(ctx, m)
	}
	v.err = err
}

// begin loads the multivariant and media playlists, and the media near the live edge.
func (v *llhlsViewer) begin(ctx context.Context) (*playlist.Media, error) {
	body, _, _, err := v.get(ctx, "/cam/index.m3u8", "")
	if err != nil {
		return nil, err
	}
	p, err := playlist.Unmarshal(body)
	if err != nil {
		return nil, fmt.Errorf("%w in\n%s", err, body)
	}
	variants, ok := p.(*playlist.Multivariant)
	if !ok || len(variants.Variants) != 1 {
		return nil, fmt.Errorf("want one variant:\n%s", body)
	}
	path, _, _ := strings.Cut(variants.Variants[0].URI, "?")
	v.list = "/cam/" + path
	m, err := v.media(ctx, v.list, "")
	if err != nil {
		return nil, err
	}
	if err := v.fetch(ctx, m.Map.URI); err != nil {
		return nil, err
	}
	for _, s := range m.Segments {
		if len(s.Parts) == 0 && !s.Gap { // the newest segments are fetched as parts
			err = errors.Join(err, v.fetch(ctx, s.URI))
		}
	}
	return m, errors.Join(err, v.takeParts(ctx, m))
}

// next concurrently requests the hinted part and the playlist that will list it.
func (v *llhlsViewer) next(ctx context.Context, m *playlist.Media) (*playlist.Media, error) {
	hinted := make(chan error, 1)
	go func() { hinted <- v.fetch(ctx, m.PreloadHint.URI) }()
	msn, part := nextPart(m)
	q := url.Values{"_HLS_msn": {fmt.Sprint(msn)}, "_HLS_part": {fmt.Sprint(part)}}
	newer, err := v.media(ctx, v.list, "?"+q.Encode())
	if err := errors.Join(err, <-hinted); err != nil {
		return nil, err
	}
	if m, p := nextPart(newer); m < msn || m == msn && p <= part {
		return nil, fmt.Errorf("requested part %d of segment %d, but the playlist ends at part %d of segment %d",
			part, msn, p-1, m)
	}
	return newer, v.takeParts(ctx, newer)
}

// nextPart returns the media sequence number and part index that follow the playlist's last part.
func nextPart(m *playlist.Media) (msn, part int) {
	return m.MediaSequence + len(m.Segments), len(m.Parts)
}

// takeParts fetches the new parts, and fails if one was skipped.
func (v *llhlsViewer) takeParts(ctx context.Context, m *playlist.Media) error {
	var parts []*playlist.MediaPart
	for _, s := range m.Segments {
		parts = append(parts, s.Parts...)
	}
	for _, p := range append(parts, m.Parts...) {
		var n int
		_, number, _ := strings.Cut(p.URI, "_part")
		if _, err := fmt.Sscanf(number, "%d.mp4", &n); err != nil {
			return fmt.Errorf("%s: %w", p.URI, err)
		}
		if n <= v.part {
			continue
		}
		if v.part > 0 && n != v.part+1 {
			return fmt.Errorf("part %d follows part %d", n, v.part)
		}
		v.part = n
		if err := v.fetch(ctx, p.URI); err != nil {
			return err
		}
	}
	return nil
}

// fetch fetches a part, segment or init segment, unless it already has it.
func (v *llhlsViewer) fetch(ctx context.Context, ref string) error {
	path, _, _ := strings.Cut("/cam/"+ref, "?")
	v.mu.Lock()
	_, have := v.bodies[path]
	v.mu.Unlock()
	if have {
		return nil
	}
	body, sum, u, err := v.get(ctx, v.list, ref)
	if err == nil && len(body) == 0 {
		err = fmt.Errorf("%s: empty", u)
	}
	if err != nil {
		return err
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.bodies[path] = sum
	return nil
}
