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

// TestLowLatencyHLSViewersCostOneRequest: viewers who wait at the origin for
// each next part of a live stream cost it one request for each part and one for
// each playlist that has it, however many they are.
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
		all[i] = &llhlsViewer{browserClient: newBrowserClient(client, i), bodies: map[string]harness.Hash{}}
		join := start.Add(time.Millisecond + time.Duration(i)*2*time.Second/time.Duration(viewers)) // not as a part appears
		wg.Go(func() { all[i].watch(t.Context(), join, end) })
	}
	wg.Wait()
	took := time.Since(start)
	checkLLHLSViewers(t, origin, all, length-2*time.Second) // the last one came that late

	origin.WantNoViewerData(t)
	media := origin.WantEachOnce(t, "media", func(requests string) bool { return strings.Contains(requests, ".mp4") })
	waited := origin.WantEachOnce(t, "playlist", func(requests string) bool { return strings.Contains(requests, "_HLS_msn=") })
	plain := origin.Requests(func(requests string) bool { return requests == all[0].list })[all[0].list]
	if atMost := int(took/(harness.LLHLSSegment/2)) + 2; plain > atMost && !*harness.Direct {
		t.Errorf("%d requests for the playlist as it is at the origin in %v, want at most %d: one for each half target duration", plain, took, atMost)
	}
	t.Logf("%d viewers in %v: %d parts and segments, %d playlists that had to be waited for, and %d others asked of the origin", viewers, took, media, waited, plain)
}

// checkLow asserts that every viewer got what the origin sent, and for how long.
func checkLLHLSViewers(t testing.TB, origin *harness.CountingOrigin, viewers []*llhlsViewer, length time.Duration) {
	t.Helper()
	want := int(length / harness.LLHLSPart * 9 / 10)
	var problems []string
	for i, v := range viewers {
		if v.err != nil || len(v.bodies) < want {
			problems = append(problems, fmt.Sprintf("viewer %d: %v; got %d parts and segments, want %d or more", i, v.err, len(v.bodies), want))
		}
		for path, body := range v.bodies {
			if !origin.HasSent(path, body) {
				problems = append(problems, fmt.Sprintf("viewer %d: %s is not what the origin has", i, path))
			}
		}
	}
	harness.ReportErrors(t, problems)
}

// A lowViewer follows parts and preload hints (draft-pantos-hls-rfc8216bis §6.3
// and §6.2.6), and keeps what it got.
type llhlsViewer struct {
	browserClient
	list string // path of the media playlist

	mu     sync.Mutex
	bodies map[string]harness.Hash // by path, without the query
	part   int                     // number of the newest part, 0 before the first
	err    error
}

// watch begins at join and begins nothing after end.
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

// begin finds the media playlist, and fetches what it has near the end.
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
		if len(s.Parts) == 0 && !s.Gap { // of those nearest to the end it takes the parts
			err = errors.Join(err, v.fetch(ctx, s.URI))
		}
	}
	return m, errors.Join(err, v.takeParts(ctx, m))
}

// next waits for the part that comes next and for the playlist that has it, both
// at once.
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
		return nil, fmt.Errorf("asked for part %d of segment %d, and got a playlist up to part %d of segment %d", part, msn, p-1, m)
	}
	return newer, v.takeParts(ctx, newer)
}

// lacks is what a playlist does not yet have: the segment and the part of it.
func nextPart(m *playlist.Media) (msn, part int) {
	return m.MediaSequence + len(m.Segments), len(m.Parts)
}

// takeParts fetches the parts that are new. None may be left out.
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

// fetch gets a part, a segment or the init segment, once.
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
