package uplink

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"time"

	"weir/proxy"
	"weir/proxy/format/playlist"
	"weir/proxy/sys/tcp"
)

// A body is the body of an origin's response, which is counted and paced. Close may be called concurrently with Read.
type body struct {
	io.ReadCloser
	ctx       context.Context
	scheduler *Scheduler
	demand    *proxy.Demand
	segment   *segmentTransfer // nil unless it is a live segment
	endless   *Stream          // nil unless it may be a continuous live stream
}

// CountResponse counts a response that has already arrived whole.
func (s *Scheduler) CountResponse(res *http.Response) {
	s.count(viewer, int(max(res.ContentLength, 0)), 0)
}

// Pace makes the body of res, the response to req, share the link. d may be nil.
func (s *Scheduler) Pace(req *http.Request, res *http.Response, d *proxy.Demand) {
	b := &body{ReadCloser: res.Body, ctx: req.Context(), scheduler: s, demand: d}
	res.Body = b
	if b.demand == nil {
		b.demand = new(proxy.Demand)
	}
	switch d, seg := b.demand, s.segmentOf(req, d); {
	case res.StatusCode/100 != 2, res.ContentLength > maxSegmentSize:
	case seg != proxy.LiveSegment{}:
		b.segment, d.IsLive = s.beginSegment(seg, res.ContentLength)
	case playlist.Of(req.URL.Path).IsManifest():
		d.IsLive = true
	case isEndlessMedia(req, res) && !d.IsBackground():
		b.endless, d.IsLive = s.NewStream(Config{Path: req.URL.Path, CanEnd: true, Burst: endlessBurst}), true
	}
}

const (
	// maxSegmentSize is the size in bytes above which a file is no live segment, whatever its name.
	maxSegmentSize = 32 << 20
	// endlessBurst is how long a server may take to send its GOP cache or burst over a narrow link.
	endlessBurst = 10 * time.Second
)

// isEndlessMedia reports whether res may be a continuous live stream, such as MPEG-TS or Icecast.
func isEndlessMedia(req *http.Request, res *http.Response) bool {
	kind, _, _ := strings.Cut(res.Header.Get("Content-Type"), "/")
	isMedia := kind == "video" || kind == "audio" || kind == "multipart"
	return res.ContentLength < 0 && isMedia && !playlist.IsSegmentName(req.URL.Path)
}

// Read implements [io.Reader].
func (b *body) Read(p []byte) (int, error) {
	b.segment.beginRead()
	paid := 0
	if len(p) > 0 && b.scheduler.isPaced(classOf(b.demand)) {
		paid = b.scheduler.await(b.ctx, b.demand, len(p))
		p = p[:paid]
	}
	n, err := b.ReadCloser.Read(p)
	b.count(n, paid, err)
	return n, err
}

// ReadToPipe implements [tcp.PipeSource].
func (b *body) ReadToPipe(p *tcp.Pipe) (int, error) {
	if b.scheduler.isPaced(classOf(b.demand)) {
		return 0, errors.ErrUnsupported
	}
	b.segment.beginRead()
	n, err := p.Fill(b.ReadCloser)
	b.count(n, 0, err)
	return n, err
}

func (b *body) count(n, paid int, err error) {
	b.scheduler.count(classOf(b.demand), n, paid)
	switch {
	case b.segment != nil:
		b.segment.endRead(n, err == io.EOF)
	case b.endless != nil:
		// One that does not fit gets what the live streams leave. It is not cut off, since it may be a file.
		b.endless.measure(n, time.Now()) //nolint:errcheck // see above
		b.demand.IsLive = b.endless.fits
	}
}

// Close implements [io.Closer].
func (b *body) Close() error {
	if b.segment != nil {
		b.segment.end()
	}
	b.endless.Close()
	return b.ReadCloser.Close()
}

// classOf returns the priority. A prefetched live segment is as urgent as a requested one, since its viewers have
// only seconds of buffer.
func classOf(d *proxy.Demand) class {
	switch {
	case d.IsLive:
		return live
	case d.IsBackground():
		return background
	}
	return viewer
}
