package hls

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	"weir/proxy/rtp"
	"weir/proxy/sdp"
	"weir/splitter/internal/format/icy"
	"weir/splitter/internal/format/tsrtp"
	"weir/splitter/internal/live"
)

// Sounds are a live playlist of HLS whose segments are frames of AAC or MP3 alone, as radio stations have it (RFC 8216 §3.4). They are
// read as if one station sent them, and given as they are due.
type sounds struct {
	*list
	what  *sdp.Session
	first *segment
	end   context.CancelFunc
}

var (
	_ live.Source   = (*sounds)(nil)
	_ live.Follower = (*sounds)(nil)
)

// isSounds reports whether a segment begins with a frame of sound, or with the tag (ID3) that tells its time.
func isSounds(s *segment) bool {
	return s.head == nil && (bytes.HasPrefix(s.data, []byte("ID3")) || len(s.data) > 1 && s.data[0] == 0xff && s.data[1] >= 0xe0)
}

func openSounds(l *list, first *segment, end context.CancelFunc) (live.Source, error) {
	s, err := icy.Open(http.Header{}, bytes.NewReader(first.data))
	if err != nil {
		return nil, live.BadSourcef("the playlist's segments are sound that cannot be read: %w", err)
	}
	return &sounds{l, s.About, first, end}, nil
}

// Description implements Source.
func (s *sounds) Description() *sdp.Session { return s.what }

// Follow implements Follower.
func (s *sounds) Follow(before live.Follower) {
	if b, ok := before.(*sounds); ok && s.resume(b.list) {
		s.first.data, s.first.next = nil, s.next
	}
}

// Run implements Source. The next segment is got while one is given.
func (s *sounds) Run(ctx context.Context, to live.Sink) error {
	getting, stop := context.WithCancel(ctx)
	defer stop()
	segments, ended := make(chan *segment, 1), make(chan error, 1)
	go s.follow(getting, segments, ended)
	err := s.play(ctx, &tape{s.list, s.first, segments}, to)
	s.first = nil
	if !errors.Is(err, io.EOF) {
		stop() // nothing more is to be got
	}
	if why := <-ended; errors.Is(err, io.EOF) {
		err = why
	}
	return cmp.Or(ctx.Err(), err)
}

func (s *sounds) play(ctx context.Context, from io.Reader, to live.Sink) error {
	in, err := icy.Open(http.Header{}, from)
	if err != nil {
		return err
	}
	if !sdp.Compatible(in.About, s.what, true) { // it has changed since the last life
		return errTracks
	}
	rate := uint64(s.what.Media[0].ClockRate)
	return in.Run(ctx, &icy.ResumeState{}, &punctual{Sink: to, ctx: ctx, rate: rate, due: tsrtp.Pacer{MaxWait: tsrtp.MaxGap}})
}

// Close implements Source.
func (s *sounds) Close() { s.end() }

// A tape is segments one after the other.
type tape struct {
	of   *list
	now  *segment
	more <-chan *segment
}

// Read implements io.Reader. It gives little at once: a segment that has been read to its end counts as given.
func (t *tape) Read(b []byte) (int, error) {
	for len(t.now.data) == 0 {
		t.of.played(t.now)
		next, ok := <-t.more
		if !ok {
			return 0, io.EOF
		}
		t.now = next
	}
	n := copy(b, t.now.data[:min(len(t.now.data), 1<<10)])
	t.now.data = t.now.data[n:]
	return n, nil
}

// A punctual Sink takes packets when they are due, by their time stamps.
type punctual struct {
	live.Sink
	ctx  context.Context // of Run, which is not over before the last packet
	rate uint64          // of the time stamps, in ticks a second
	due  tsrtp.Pacer
}

// Packet implements station.Listener.
func (p *punctual) Packet(medium int, pkt []byte, _ time.Time) {
	p.due.WaitUntil(p.ctx, uint32(uint64(rtp.Timestamp(pkt))*tsrtp.ClockRate/p.rate))
	if p.ctx.Err() == nil {
		p.Sink.Packet(medium, pkt, time.Now())
	}
}
