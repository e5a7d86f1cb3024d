package uplink

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"time"

	"weir/proxy/format/playlist"
	"weir/proxy/sys/tcp"
)

// A body is the body of an origin's response, which is counted and paced. Close may be called concurrently with Read.
type body struct {
	io.ReadCloser
	ctx       context.Context
	scheduler *Scheduler
	demand    *Demand
	segment   *segmentTransfer // nil unless it is a live segment
	endless   *Stream          // nil unless it may be a continuous live stream
}

// CountResponse counts a response that has already arrived whole.
func (s *Scheduler) CountResponse(res *http.Response) {
	s.count(viewer, int(max(res.ContentLength, 0)), 0)
}

// Pace makes the body of res, the response to req, share the link.
func (s *Scheduler) Pace(req *http.Request, res *http.Response) {
	b := &body{ReadCloser: res.Body, ctx: req.Context(), scheduler: s, demand: DemandOf(req.Context())}
	res.Body = b
	if b.demand == nil {
		b.demand = new(Demand)
	}
	switch d, seg := b.demand, s.segmentOf(req); {
	case res.StatusCode/100 != 2, res.ContentLength > maxSegmentSize:
	case seg != Segment{}:
		b.segment, d.isLive = s.beginSegment(seg, res.ContentLength)
	case playlist.Of(req.URL.Path).IsManifest():
		d.isLive = true
	case isEndlessMedia(req, res) && !d.IsBackground():
		b.endless, d.isLive = s.NewStream(Config{Path: req.URL.Path, CanEnd: true, Burst: endlessBurst}), true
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
	if len(p) > 0 && b.scheduler.isPaced(b.demand.class()) {
		paid = b.scheduler.await(b.ctx, b.demand, len(p))
		p = p[:paid]
	}
	n, err := b.ReadCloser.Read(p)
	b.count(n, paid, err)
	return n, err
}

// ReadToPipe implements [tcp.PipeSource].
func (b *body) ReadToPipe(p *tcp.Pipe) (int, error) {
	if b.scheduler.isPaced(b.demand.class()) {
		return 0, errors.ErrUnsupported
	}
	b.segment.beginRead()
	n, err := p.Fill(b.ReadCloser)
	b.count(n, 0, err)
	return n, err
}

func (b *body) count(n, paid int, err error) {
	b.scheduler.count(b.demand.class(), n, paid)
	switch {
	case b.segment != nil:
		b.segment.endRead(n, err == io.EOF)
	case b.endless != nil:
		// One that does not fit gets what the live streams leave. It is not cut off, since it may be a file.
		b.endless.measure(n, time.Now()) //nolint:errcheck // see above
		b.demand.isLive = b.endless.fits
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
