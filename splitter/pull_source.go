package splitter

import (
	"context"
	"time"

	"weir/proxy/sdp"
	"weir/splitter/internal/live"
	"weir/splitter/internal/protocol"
)

// A sourceReader reads a source that is no RTSP server.
type sourceReader struct {
	pl     *pull
	source live.Source
}

var _ live.Sink = (*sourceReader)(nil)

// describe implements reader.
func (r *sourceReader) describe(ctx context.Context) (s *sdp.Session, err error) {
	if r.source, err = protocol.Open(ctx, r.pl.link, live.OpenOptions{Log: r.pl.of.log}); err != nil {
		return nil, err
	}
	if p, ok := r.source.(live.Partial); ok {
		r.pl.lacks = p.Missing()
	}
	r.pl.link.Fail(nil)
	return r.source.Description(), nil
}

// setUp implements reader.
func (r *sourceReader) setUp(context.Context) error { return nil }

// play implements reader.
func (r *sourceReader) play(context.Context) error {
	r.pl.begin()
	return nil
}

// run implements reader.
func (r *sourceReader) run(ctx context.Context) error {
	if f, ok := r.source.(live.Follower); ok {
		f.Follow(r.pl.of.before)
		r.pl.of.before = f
	}
	return r.source.Run(ctx, r)
}

// leave implements reader.
func (r *sourceReader) leave() {
	if r.source == nil {
		return
	}
	if r.pl.ended != nil {
		r.pl.stop()
		<-r.pl.ended
	}
	r.source.Close()
	r.source = nil
}

// Packet implements sources.Sink.
func (r *sourceReader) Packet(medium int, pkt []byte, now time.Time) {
	if in := r.pl.arrived(medium, now); in != nil {
		in.Packet(medium, pkt, now)
	}
}

// Report implements sources.Sink.
func (r *sourceReader) Report(medium int, ntp uint64, ts uint32) {
	if in := r.pl.flow.Load(); in != nil {
		in.SenderReport(medium, ntp, ts)
	}
}

// Lost implements sources.Sink.
func (r *sourceReader) Lost(n int) { r.pl.of.lost.Add(uint64(n)) }

// Title implements sources.Sink.
func (r *sourceReader) Title(title string) {
	if in := r.pl.flow.Load(); in != nil {
		in.SetTitle(title)
	}
}
