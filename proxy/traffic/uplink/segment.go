package uplink

import (
	"context"
	"net/http"
	"time"

	"weir/proxy"
)

// A segmentClock derives the position of a stream from the downloads of its segments. The position follows the clock
// while no read waits for the origin, so neither a late segment nor a slow viewer makes the stream lag.
type segmentClock struct {
	position  time.Duration
	reads     int // in progress
	idleSince time.Time
}

// A segmentTransfer is the download of one live segment. Scheduler.mu guards it.
type segmentTransfer struct {
	stream   *Stream
	duration time.Duration
	size     int64 // -1 if it is sent while it is being encoded
	received int64
}

// Pace is Scheduler.Pace for a file that the pull of an HLS source has requested. duration is 0 unless the file is a
// segment of the main rendition. st may be nil.
func (st *Stream) Pace(ctx context.Context, res *http.Response, duration time.Duration) {
	if st == nil {
		return
	}
	st.scheduler.mu.Lock()
	defer st.scheduler.mu.Unlock()
	res.Body = &body{
		ReadCloser: res.Body, ctx: ctx, scheduler: st.scheduler, demand: &proxy.Demand{IsLive: true},
		segment: st.beginTransfer(duration, res.ContentLength),
	}
}

// beginTransfer returns nil for a file without a duration. Scheduler.mu must be held.
func (st *Stream) beginTransfer(duration time.Duration, size int64) *segmentTransfer {
	if duration <= 0 {
		return nil
	}
	c := &st.segments
	hasWaited := c.reads == 0 && time.Since(c.idleSince) > duration/2 // at the live edge
	if !st.isSegmented || hasWaited {
		st.isSegmented, st.lag = true, lagDetector{hasKeptTime: true} // no encoder slows a complete segment
	}
	return &segmentTransfer{stream: st, duration: duration, size: size}
}

// beginRead must be followed by endRead. t may be nil.
func (t *segmentTransfer) beginRead() {
	if t == nil {
		return
	}
	t.stream.scheduler.mu.Lock()
	defer t.stream.scheduler.mu.Unlock()
	c := &t.stream.segments
	if c.reads == 0 {
		c.position += min(time.Since(c.idleSince), time.Hour)
	}
	c.reads++
}

func (t *segmentTransfer) endRead(n int, isLast bool) {
	st, now := t.stream, time.Now()
	st.scheduler.mu.Lock()
	defer st.scheduler.mu.Unlock()
	st.segments.reads--
	st.segments.idleSince = now
	t.received += int64(n)
	if st.title != "" {
		st.markActive(now)
	}
	switch {
	case t.size > 0 && st.isSegmented:
		st.segments.position += time.Duration(float64(t.duration) * float64(n) / float64(t.size))
		if now.Sub(st.lag.at) >= sampleInterval {
			st.observeLag(st.segments.position, now)
		}
	case isLast && st.title != "":
		st.rate.add(float64(t.received), t.duration, lastVerdictDelay)
	}
}

func (t *segmentTransfer) end() {
	st := t.stream
	st.scheduler.mu.Lock()
	defer st.scheduler.mu.Unlock()
	if t.size <= 0 && st.isSegmented { // its time says nothing about the link
		st.lag = lagDetector{}
	}
}

// NoteManifest adds the manifest at a path to Streams.
func (s *Scheduler) NoteManifest(name string, text []byte) { s.Streams.Add(name, text) }

// segmentOf returns the live segment that req is for, or the zero value.
func (s *Scheduler) segmentOf(req *http.Request, d *proxy.Demand) proxy.LiveSegment {
	if d != nil && d.Segment != (proxy.LiveSegment{}) {
		return d.Segment
	}
	f := s.Streams.Lookup(req.URL.Path)
	if !f.IsLive || f.Rendition == "" {
		return proxy.LiveSegment{}
	}
	viewer := proxy.ViewerFrom(req.Context()).Addr.Addr() // unless the cache has made the request, each has its copy
	return proxy.LiveSegment{
		Rendition: req.Host + f.Rendition + viewer.String(), Title: f.Referrer.Title, Path: f.Manifest,
		Duration: f.Duration, Interval: f.Target,
	}
}

// beginSegment records the response for a segment of a proxied stream, and reports whether its rendition fits.
func (s *Scheduler) beginSegment(seg proxy.LiveSegment, size int64) (t *segmentTransfer, fits bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	st, _ := s.renditions.Get(seg.Rendition)
	if st == nil || st.isClosed || now.Sub(st.activeAt) > 2*st.ttl {
		st = s.NewStream(Config{Name: seg.Rendition, Path: seg.Path, CanEnd: true})
		s.renditions.Add(seg.Rendition, st)
	}
	st.title, st.ttl = seg.Title, max(streamTTL, 2*seg.Interval)
	st.markActive(now)
	if size > 0 && seg.Duration > 0 {
		st.rate.add(float64(size), seg.Duration, lastVerdictDelay)
	}
	if st.isOnTrial {
		st.isExcess = s.check(st.rate.perSecond(), st.isJuniorTo) != nil
		st.isOnTrial = st.isExcess || st.rate.duration < firstVerdictDelay/2
	}
	return st.beginTransfer(seg.Duration, size), !st.isExcess
}

// maxAudioRate is the rate, in bytes per second, up to which a rendition may be only the audio of a title.
const maxAudioRate = 400_000 / 8

// AdmitRequest returns a refusal if req is for a new live stream that does not fit.
//
// HLS and DASH players leave without notice, so the viewer may come from a stream that still counts. A rendition that
// does not fit therefore gets what the others leave, until those have shown that they go on. If another rendition of
// its title plays, that lasts until the player switches down.
func (s *Scheduler) AdmitRequest(req *http.Request, d *proxy.Demand) error {
	if s.capacity() == 0 {
		return nil
	}
	seg := s.segmentOf(req, d)
	if seg == (proxy.LiveSegment{}) {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	st, _ := s.renditions.Get(seg.Rendition)
	switch {
	case st == nil, !st.isExcess, s.isPlaying(seg.Title):
		return nil
	case st.isClosed:
		return s.checkKnown(st.Name)
	case st.rate.duration < firstVerdictDelay/2: // a part with a keyframe is no measure
		return nil
	}
	if d.IsBackground() {
		return s.check(st.rate.perSecond(), st.isJuniorTo)
	}
	return st.judge(1, func(other *Stream) bool { return other.activeAt.After(st.began.Add(other.ttl / 4)) })
}

// isPlaying reports whether a title has an admitted rendition with video. s.mu must be held.
func (s *Scheduler) isPlaying(title string) bool {
	for st := range s.watched {
		if st.title == title && st.rate.perSecond() > maxAudioRate {
			return true
		}
	}
	return false
}
