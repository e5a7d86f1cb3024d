package consistency

import (
	"cmp"
	"io"
	"net/url"
	"strings"
	"time"

	"weir/passthrough/internal/retime"
	"weir/proxy/policy/renumber"
	"weir/proxy/traffic/manifest"
)

// Of several MPEG-TS renditions, ffmpeg reads the one with the lowest DTS, also across a discontinuity. If the first
// one steps back, the others starve until it has caught up. The segments of a packager with earlier timestamps are
// therefore shifted. The shift is part of their tag, which all renditions share.

const (
	// sampleInterval is how often the start of a rendition's segments is read.
	sampleInterval = 2 * time.Second
	// clockTTL is how long a clock outlasts its last sample.
	clockTTL = 2 * time.Minute
	// shiftMargin is added to a shift, since the viewers may have got later segments than the samples.
	shiftMargin = time.Minute
)

// A clock describes the timestamps of a stream at one origin.
type clock struct {
	start retime.Ticks // of the latest segment
	at    time.Time    // when that was seen

	rendition   uint64    // the first that was sampled
	hasSeveral  bool      // other renditions were too
	unshiftedAt time.Time // when a segment could last not be shifted
}

func (c clock) timestampAt(now time.Time) retime.Ticks { return c.start.Add(now.Sub(c.at)) }

func (c clock) isKnown(now time.Time) bool {
	return now.Sub(c.at) < clockTTL && now.Sub(c.unshiftedAt) >= clockTTL
}

// canShift reports whether a move from this origin could need a shift, and have one.
func (c clock) canShift(now time.Time) bool { return c.hasSeveral && c.isKnown(now) }

// add notes a segment that was complete at a time. Viewers also request older ones, so the latest counts.
func (c *clock) add(head retime.Head, rendition uint64, at time.Time) {
	if !head.CanShift {
		c.unshiftedAt = at
	}
	if !head.HasStart {
		return
	}
	if c.rendition == 0 {
		c.rendition = rendition
	}
	c.hasSeveral = c.hasSeveral || rendition != c.rendition
	if at.Sub(c.at) > clockTTL/2 || head.Start.Sub(c.timestampAt(at)) > 0 {
		c.start, c.at = head.Start, at
	}
}

func (r *Request) clockID(origin string) uint64 {
	return r.tracker.id(resourceKey{pool: r.pool, host: r.host, path: r.stream, query: origin})
}

func (r *Request) renditionID(origin string) uint64 {
	return r.tracker.id(resourceKey{of: r.clockID(origin), path: cmp.Or(r.playlist, r.path)})
}

func (r *Request) clockOf(origin string) clock {
	c, _ := r.tracker.clocks.Get(r.clockID(origin))
	return c
}

func (r *Request) addSample(origin string, head []byte, at time.Time) {
	t := r.tracker
	t.mu.Lock()
	defer t.mu.Unlock()
	c := r.clockOf(origin)
	c.add(retime.ReadHead(head), r.renditionID(origin), at)
	t.clocks.Add(r.clockID(origin), c)
}

// noteUntagged keeps the stream of a live playlist from being shifted if its segments could get no tag.
func (r *Request) noteUntagged(res Response) {
	m := res.Manifest
	if r.mayShift() && m.last != "" && (m.hls == nil || !renumber.CanTag(m.last)) {
		r.addSample(res.Origin, nil, r.tracker.Now())
	}
}

// leavesMoveToSiblings reports whether m has subtitles, which show no timestamps, and the renditions that do may still
// move the stream from old.
func (r *Request) leavesMoveToSiblings(m *Manifest, old tail) bool {
	name, _, _ := strings.Cut(m.last, "?")
	now, from := r.tracker.Now(), r.clockOf(old.Origin)
	isEarly := now.Sub(old.Since) < 2*manifest.StallTime(old.Longest)
	return strings.HasSuffix(name, "vtt") && isEarly && r.mayShift() && from.canShift(now) && r.canWithhold(m)
}

// mayShift reports whether this edge numbers all renditions for the client. In a cluster, each shared playlist has its
// own edge, and two of those could choose different shifts at once. No player would survive that.
func (r *Request) mayShift() bool {
	return r.stream != "" && (r.client.IsValid() || !r.tracker.cfg.IsClustered)
}

// SampleClock arranges to read the first timestamp of res, if that is due. r may be nil.
func (r *Request) SampleClock(res Response) {
	if r == nil || r.IsManifest() || !r.mayShift() || !manifest.IsWhole(res.Response) {
		return
	}
	t, now := r.tracker, r.tracker.Now()
	rendition := r.renditionID(res.Origin)
	if last, _ := t.samples.Get(rendition); now.Sub(last) < sampleInterval {
		return
	}
	t.samples.Add(rendition, now)
	res.Body = &headReader{ReadCloser: res.Body, use: func(head []byte) { r.addSample(res.Origin, head, now) }}
}

// A headReader is a body that calls use with its first bytes, once they have been read.
type headReader struct {
	io.ReadCloser
	head []byte
	use  func(head []byte)
}

func (h *headReader) Read(b []byte) (int, error) {
	n, err := h.ReadCloser.Read(b)
	if h.use == nil {
		return n, err
	}
	h.head = append(h.head, b[:min(n, retime.HeadSize-len(h.head))]...)
	if len(h.head) == retime.HeadSize || (err == io.EOF && len(h.head) > 0) {
		h.use(h.head)
		h.use, h.head = nil, nil
	}
	return n, err
}

// SegmentToSample returns the segment whose timestamps decide about a shift, if res moves its clients to a packager
// with unknown ones. The caller passes its first bytes to Sample, and then parses res again. r may be nil.
func (r *Request) SegmentToSample(res Response) *url.URL {
	if !res.Manifest.IsOtherPackager() || !r.mayShift() {
		return nil
	}
	now, old := r.tracker.Now(), r.clockOf(res.Manifest.move.Previous)
	if !old.canShift(now) || r.clockOf(res.Origin).isKnown(now) {
		return nil
	}
	u, err := r.url.Parse(res.Manifest.original.last)
	if err != nil || !renumber.CanTag(res.Manifest.original.last) {
		return nil
	}
	return u
}

// Sample records the first bytes of the SegmentToSample.
func (r *Request) Sample(res Response, head []byte) {
	r.addSample(res.Origin, head, res.Manifest.changedAt)
}

// shiftFor returns what keeps the timestamps from stepping back when the stream moves from old to an origin.
func (r *Request) shiftFor(origin string, old tail) time.Duration {
	now := r.tracker.Now()
	from, to := r.clockOf(old.Origin), r.clockOf(origin)
	if !r.mayShift() || !from.canShift(now) || !to.isKnown(now) {
		return 0
	}
	lag := from.timestampAt(now).Add(renumber.ShiftOf(old.Tag)).Sub(to.timestampAt(now))
	if lag <= old.Longest {
		return 0
	}
	return lag + shiftMargin
}
