//go:build e2e

package failover

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/bluenviron/gohlslib/v2/pkg/playlist"

	"weir/cmd/weir/internal/harness"
)

// A download fetches and verifies one file from a replica origin.
type download struct {
	client *http.Client
	url    string // of the edge, without a path
	path   string
	size   int64

	mu   sync.Mutex
	gaps harness.MaxIntervalMeter // between reads
	err  error
}

// run downloads the file and stores the result in d.err.
func (d *download) run(ctx context.Context) {
	err := d.fetch(ctx)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.err = err
}

func (d *download) fetch(ctx context.Context) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, d.url+d.path, nil)
	if err != nil {
		return err
	}
	d.note()
	res, err := d.client.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	sum, buf := sha256.New(), make([]byte, 64<<10)
	for n := 0; err == nil; {
		n, err = res.Body.Read(buf)
		sum.Write(buf[:n]) //nolint:errcheck // a hash never fails
		d.note()
	}
	want := sha256.New()
	io.Copy(want, harness.NewPattern(d.path, d.size)) //nolint:errcheck // a hash never fails
	switch {
	case err != io.EOF:
		return err
	case res.StatusCode != http.StatusOK:
		return fmt.Errorf("status %s", res.Status)
	case string(sum.Sum(nil)) != string(want.Sum(nil)):
		return errors.New("another hash")
	}
	return nil
}

func (d *download) note() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.gaps.Record(time.Now())
}

// An hlsViewer plays live HLS three target durations behind the live edge, and simulates a playback buffer.
type hlsViewer struct {
	client *http.Client
	url    string // of the playlist

	mu      sync.Mutex
	began   bool
	first   int       // EXT-X-MEDIA-SEQUENCE of the previous playlist
	next    int       // segment to fetch next
	end     int       // number after the previous playlist's last segment
	due     time.Time // when the buffer runs empty
	stalled time.Duration
	slowest time.Duration // longest request, to its last byte
	worst   string        // path of that request
	errs    []error
}

// run plays until ctx is done.
func (p *hlsViewer) run(ctx context.Context) {
	for ctx.Err() == nil {
		requested := time.Now()
		changed, err := p.load(ctx)
		if err != nil && ctx.Err() == nil {
			p.mu.Lock()
			p.errs = append(p.errs, err)
			p.mu.Unlock()
		}
		again := requested.Add(harness.ReplicaTarget)
		if !changed {
			again = requested.Add(harness.ReplicaTarget / 2)
		}
		harness.SleepUntil(ctx, again)
	}
}

// fetched returns the number of the next segment to fetch.
func (p *hlsViewer) fetched() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.next
}

// load fetches the playlist and its new segments.
func (p *hlsViewer) load(ctx context.Context) (changed bool, err error) {
	text, err := p.get(ctx, "")
	if err != nil {
		return false, err
	}
	list, err := playlist.Unmarshal(text)
	m, ok := list.(*playlist.Media)
	if err != nil || !ok {
		return false, fmt.Errorf("no media playlist: %w in %q", err, text)
	}
	changed, err = p.checkSequence(m.MediaSequence, m.MediaSequence+len(m.Segments))
	for err == nil && p.next < p.end {
		if err = p.segment(ctx, m.Segments[p.next-m.MediaSequence].URI); err == nil {
			p.mu.Lock()
			p.next++
			p.mu.Unlock()
		}
	}
	return changed, err
}

// checkSequence records a playlist of the segments [first, end). It fails if the playlist went backwards or dropped an
// unfetched segment.
func (p *hlsViewer) checkSequence(first, end int) (changed bool, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case !p.began:
		p.began, p.next = true, max(first, end-3)
	case first < p.first || end < p.end:
		err = fmt.Errorf("playlist of %d to %d after one of %d to %d", first, end, p.first, p.end)
	case p.next < first:
		err = fmt.Errorf("playlist of %d to %d when %d was not yet fetched", first, end, p.next)
		p.next = first
	}
	changed = end != p.end
	p.first, p.end = first, end
	return changed, err
}

// segment fetches and verifies a segment, and adds it to the buffer.
func (p *hlsViewer) segment(ctx context.Context, ref string) error {
	body, err := p.get(ctx, ref)
	if err != nil {
		return err
	}
	if string(body) != string(harness.PatternBytes(fmt.Sprintf("/live/%d.ts", p.next), 0, harness.ReplicaSegment)) {
		return fmt.Errorf("segment %d is another", p.next)
	}
	now := time.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.due.IsZero() {
		p.due = now
	}
	if late := now.Sub(p.due); late > 0 {
		p.stalled += late
		p.due = now
	}
	p.due = p.due.Add(harness.ReplicaTarget)
	return nil
}

// get fetches ref, resolved against the playlist's URL.
func (p *hlsViewer) get(ctx context.Context, ref string) ([]byte, error) {
	u, err := url.Parse(p.url)
	if err == nil {
		u, err = u.Parse(ref)
	}
	if err != nil {
		return nil, err
	}
	began := time.Now()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
	if err != nil {
		return nil, err
	}
	res, err := p.client.Do(req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err == nil && res.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", u, res.Status)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if d := time.Since(began); d > p.slowest && ctx.Err() == nil {
		p.slowest, p.worst = d, u.Path
	}
	return body, err
}
