package hlssource

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/splitter/internal/format/icy"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/live"
)

// A packedAudioSource reads a live playlist of packed AAC or MP3 segments (RFC 8216 §3.4). It parses them as one radio
// stream, and paces the frames.
type packedAudioSource struct {
	*playlistFollower
	desc    *sdp.Session
	first   *downloadedSegment
	cancel  context.CancelFunc
	missing string // see live.SourceFeatures
}

var (
	_ live.Source = (*packedAudioSource)(nil)
)

// isPackedAudio reports whether a segment starts with an audio frame, or with the ID3 tag that holds its timestamp.
func isPackedAudio(s *downloadedSegment) bool {
	return s.init == nil &&
		(bytes.HasPrefix(s.data, []byte("ID3")) || len(s.data) > 1 && s.data[0] == 0xff && s.data[1] >= 0xe0)
}

func openAudioSource(v *loadedVariant, first *downloadedSegment, end context.CancelFunc) (live.Source, error) {
	s, err := icy.Open(http.Header{}, bytes.NewReader(first.data))
	if err != nil {
		return nil, live.BadSourcef("cannot parse the playlist's packed audio: %w", err)
	}
	source := &packedAudioSource{playlistFollower: v.main, desc: s.About, first: first, cancel: end}
	if _, extras := v.groups.audio(true); len(extras)+len(v.groups.subtitles()) > 0 {
		source.missing = "the other renditions, since the main playlist is packed audio"
	}
	return source, nil
}

// Missing is for live.SourceFeatures.
func (s *packedAudioSource) Missing() string { return s.missing }

// Features implements live.Source.
func (s *packedAudioSource) Features() live.SourceFeatures {
	return live.SourceFeatures{Resumable: s, Missing: s.Missing, LastProgress: s.LastProgress}
}

// Description implements live.Source.
func (s *packedAudioSource) Description() *sdp.Session { return s.desc }

// Follow implements live.ResumableSource.
func (s *packedAudioSource) Follow(before live.ResumableSource) {
	var previous *playlistFollower
	if b, ok := before.(*packedAudioSource); ok {
		previous = b.playlistFollower
	}
	s.resume(s.first, previous)
}

// Run implements live.Source. The next segment is downloaded while one plays.
func (s *packedAudioSource) Run(ctx context.Context, to live.Sink) error {
	getting, stop := context.WithCancel(ctx)
	defer stop()
	segments, ended := make(chan *downloadedSegment, 1), make(chan error, 1)
	go s.prefetch(getting, segments, ended)
	err := s.play(ctx, &segmentConcatReader{s.playlistFollower, s.first, segments}, to)
	s.first = nil
	if !errors.Is(err, io.EOF) {
		stop() // stops the prefetching
	}
	if why := <-ended; errors.Is(err, io.EOF) {
		err = why
	}
	return cmp.Or(ctx.Err(), err)
}

func (s *packedAudioSource) play(ctx context.Context, from io.Reader, to live.Sink) error {
	in, err := icy.Open(http.Header{}, from)
	if err != nil {
		return err
	}
	if !sdp.Compatible(in.About, s.desc, true) { // the format has changed since the source was opened
		return errTracksChanged
	}
	rate := uint64(s.desc.Media[0].ClockRate)
	return in.Run(ctx, &icy.ReconnectDeduplicator{}, &pacedSink{
		Sink: to, ctx: ctx, rate: rate, pacer: tsrtp.Pacer{MaxWait: tsrtp.MaxGap},
	})
}

// Close implements live.Source.
func (s *packedAudioSource) Close() { s.cancel() }

// A segmentConcatReader concatenates segments.
type segmentConcatReader struct {
	playlist *playlistFollower
	current  *downloadedSegment
	more     <-chan *downloadedSegment
}

// Read implements io.Reader. It returns at most 1 KiB, because a segment counts as delivered once it has been read to
// its end.
func (t *segmentConcatReader) Read(b []byte) (int, error) {
	for len(t.current.data) == 0 {
		t.playlist.release(t.current)
		next, ok := <-t.more
		if !ok {
			return 0, io.EOF
		}
		t.current = next
	}
	n := copy(b, t.current.data[:min(len(t.current.data), 1<<10)])
	t.current.data = t.current.data[n:]
	return n, nil
}

// A pacedSink delays each packet until its RTP timestamp is due.
type pacedSink struct {
	live.Sink
	ctx   context.Context // of Run, which outlasts the sink
	rate  uint64          // RTP clock rate
	pacer tsrtp.Pacer
}

// Packet implements live.Sink.
func (p *pacedSink) Packet(medium int, pkt []byte, _ time.Time) {
	p.pacer.WaitUntil(p.ctx, uint32(uint64(rtp.Timestamp(pkt))*tsrtp.ClockRate/p.rate))
	if p.ctx.Err() == nil {
		p.Sink.Packet(medium, pkt, time.Now())
	}
}
