package replay

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/bluenviron/mediacommon/v2/pkg/codecs/g711"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/media/frames"
	"weir/splitter/internal/timeshift"
	"weir/splitter/internal/vod/playout"
)

const (
	// leadIn is the time into which the frames from the keyframe before position 0 are compressed. RTSP has no edit
	// list, and players drop frames before the start of the range.
	leadIn       = 100 * time.Millisecond
	maxPayload   = 1400
	tsPerPayload = 7 * tsrtp.PacketSize
)

var errCodecChanged = &proxy.Refusal{
	Reason: proxy.UnsupportedCodec, Detail: "the recording has another codec at this time; ask for it with ?utc=",
}

// An RTPSource is the playout.RecordingSource of one RTSP session. A seek to position x starts at the time
// Request.Range.Start + x. From there on positions are continuous, also across gaps.
type RTPSource struct {
	Request
	Archive *timeshift.Archive
	Session *sdp.Session // what the viewer has set up; recorded tracks are matched to it by their codecs
	Until   time.Time    // if it is not zero, the next Seek ends the playback there

	stream *Stream
	offset time.Duration // position minus output time
	first  time.Duration // the position of the first frame, which may be negative
	loaded time.Duration // the position up to which queue is complete
	queue  []queuedFrame
}

// A queuedFrame is a frame whose PTS is a position, and whose Track is an index in the SDP.
type queuedFrame struct {
	media.Frame
	due time.Duration
}

// OpenRTP describes the start of a request, and moves that up to the first recorded time. An error is a refusal, unless
// ctx is done.
func OpenRTP(ctx context.Context, a *timeshift.Archive, req Request) (*RTPSource, error) {
	w, err := a.Window(ctx, req.Stream)
	if err != nil {
		return nil, err
	}
	if earliest := w.Ranges()[0].Start; req.Range.Start.Before(earliest) {
		req.Range.Start = earliest
	}
	var tracks []media.Track
	s, hasTransport := newStream(a, req, true), slices.Contains(w.Renditions(), timeshift.TransportRendition)
	err = s.cursor.visitNext(ctx, func(p *part) error {
		chunks, err := s.renderer.chunks(ctx, p)
		tracks = tracksOf(chunks)
		return err
	})
	if hasTransport && (len(tracks) == 0 || tracks[0].Kind != media.Video) { // only MPEG-TS has MPEG-2 video
		s, err = Open(ctx, a, req)
		tracks = []media.Track{{Kind: media.Video, Codec: media.MPEGTS, ClockRate: 90000}}
	}
	if err != nil {
		return nil, err
	}
	if start := s.cursor.last.Start; req.Range.Start.Before(start) {
		req.Range.Start = start
	}
	session, err := media.Describe(tracks, func(i int) int { return payloadType(tracks[i].Codec, i) })
	return &RTPSource{Request: req, Archive: a, Session: session}, err
}

// tracksOf returns one track for each key among chunks.
func tracksOf(chunks []chunk) (tracks []media.Track) {
	for i, c := range chunks {
		isRepeated := slices.ContainsFunc(chunks[:i], func(o chunk) bool { return o.Key == c.Key })
		t := c.toRTP()
		isUnplayable := t.Codec == "" || t.Codec == media.EAC3 && i > 0 // see package playout
		if !isRepeated && !isUnplayable {
			tracks = append(tracks, t)
		}
	}
	return tracks
}

func payloadType(c media.Codec, index int) int {
	switch c {
	case media.MPEGAudio:
		return 14
	case media.MPEGTS:
		return 33
	}
	return 96 + index
}

// toRTP is like toElementary, but also knows the video codecs that MPEG-TS lacks.
func (c *chunk) toRTP() media.Track {
	switch {
	case strings.HasPrefix(c.Init.Codecs, "av01"):
		return media.VideoTrack(media.AV1)
	case strings.HasPrefix(c.Init.Codecs, "vp09"):
		return media.VideoTrack(media.VP9)
	case c.Kind == media.Video:
		c.addParameterSets()
	}
	return c.toElementary()
}

func (r *RTPSource) isTransport() bool {
	return media.TrackOf(&r.Session.Media[0], 0).Codec == media.MPEGTS
}

// Seek implements playout.RecordingSource. A time that is not recorded, and after which nothing is, is a BadRange.
func (r *RTPSource) Seek(ctx context.Context, to time.Duration) (playout.Position, time.Duration, error) {
	next, req := *r, r.Request
	next.queue = nil
	req.Range.Start = req.Range.Start.Add(to)
	if !r.Until.IsZero() && (req.Range.IsOpen() || r.Until.Before(req.Range.End)) {
		req.Range.End = r.Until
	}
	next.stream = newStream(r.Archive, req, !r.isTransport())
	var err error = ErrNotRecorded
	if req.Range.Start.Before(time.Now()) {
		err = next.advance(ctx)
	}
	if errors.Is(err, ErrNotRecorded) {
		err = &proxy.Refusal{Reason: proxy.BadRange, Detail: ErrNotRecorded.Detail}
	}
	if err != nil {
		return playout.Position{}, 0, err
	}
	*r = next
	return playout.PiecePosition(max(0, r.first)), max(0, r.first), nil
}

// Piece implements playout.RecordingSource. n may be at most one less than in the previous call. A piece that is not
// recorded in time is a refusal, after which the session waits for it.
func (r *RTPSource) Piece(ctx context.Context, n int) (*playout.Segment, error) {
	const step = playout.RecordingSegmentDuration
	from := time.Duration(n) * step
	r.queue = slices.DeleteFunc(r.queue, func(f queuedFrame) bool { return f.due < from-step })
	for r.loaded < from+step {
		err := r.advance(ctx)
		if errors.Is(err, io.EOF) || errors.Is(err, errCodecChanged) {
			if !slices.ContainsFunc(r.queue, func(f queuedFrame) bool { return f.due >= from }) {
				return nil, playout.ErrEnd
			}
			break
		}
		if err != nil {
			return nil, proxy.Refused(err)
		}
	}
	var packets []playout.TimedPacket
	for _, f := range r.queue {
		if f.due >= from && f.due < from+step {
			packetize(&r.Session.Media[f.Track], &f.Frame, func(pkt []byte) {
				packets = append(packets, playout.TimedPacket{Track: f.Track, Data: slices.Clone(pkt), Due: f.due})
			})
		}
	}
	return playout.NewSegment(packets, r.Session.Media[0].Type == "video"), nil
}

// advance queues the frames of the next part.
func (r *RTPSource) advance(ctx context.Context) error {
	if r.isTransport() {
		return r.advanceTransport(ctx)
	}
	return r.stream.cursor.visitNext(ctx, func(p *part) error {
		chunks, err := r.stream.renderer.chunks(ctx, p)
		if err != nil {
			return err
		}
		if p.isFirst {
			r.begin(p, chunks[0].frames)
		}
		return r.enqueue(chunks, p.outputTime(p.End())+r.offset)
	})
}

// begin places the first part, whose first track has the given frames.
func (r *RTPSource) begin(p *part, frames []media.Frame) {
	r.offset = -p.outputTime(r.Range.Start)
	r.first = p.outputTime(p.Start) + r.offset
	if len(frames) > 0 {
		r.first = frames[0].PTS + r.offset
	}
	r.loaded = max(0, r.first)
}

// enqueue adds the frames of a part that ends at the given position.
func (r *RTPSource) enqueue(chunks []chunk, end time.Duration) error {
	keys := make([]string, len(r.Session.Media)) // of the chunks that each track gets
	for _, c := range chunks {
		t := c.toRTP()
		i := r.match(&t, c.Key, keys)
		if i < 0 && c.Kind == media.Video {
			return errCodecChanged
		} else if i < 0 {
			continue
		}
		keys[i] = c.Key
		due := r.loaded
		for _, f := range c.frames {
			f.Track, f.PTS = i, f.PTS+r.offset
			if c.Kind == media.Video && r.first < 0 && f.PTS < leadIn {
				f.PTS = time.Duration(float64(leadIn) * float64(f.PTS-r.first) / float64(leadIn-r.first))
			}
			if f.PTS >= max(0, r.first) {
				due = max(due, min(f.PTS, end+audioSlack)) // a wrong PTS must not keep frames in the queue
				r.queue = append(r.queue, queuedFrame{f, due})
			}
		}
	}
	r.loaded = max(r.loaded, end)
	return nil
}

// match returns the index in the SDP for a recorded track, or -1. It prefers a track with the same language.
func (r *RTPSource) match(t *media.Track, key string, keys []string) (best int) {
	best = -1
	for i, o := range media.Tracks(r.Session.Media) {
		hasCodec := o.Codec == t.Codec || o.Codec == media.Alaw && t.Codec == media.Mulaw
		switch isFree := keys[i] == "" || keys[i] == key; {
		case !isFree || !hasCodec || o.ClockRate != t.ClockRate:
		case o.Language == t.Language:
			return i
		case best < 0:
			best = i
		}
	}
	return best
}

// advanceTransport queues the next part as MPEG-TS, timed by its PCRs.
func (r *RTPSource) advanceTransport(ctx context.Context) error {
	s := r.stream
	if err := s.advance(ctx); err != nil {
		return err
	}
	p := s.cursor.last
	if p.isFirst {
		r.begin(p, nil)
	}
	start, end, elapsed := p.outputTime(p.Start)+r.offset, p.outputTime(p.End())+r.offset, s.elapsed
	for payload := range slices.Chunk(s.ts, tsPerPayload) {
		for packet := range slices.Chunk(payload, tsrtp.PacketSize) {
			s.observe(packet)
		}
		due := max(r.loaded, min(start+s.elapsed-elapsed, end))
		r.queue = append(r.queue, queuedFrame{media.Frame{Data: payload, PTS: due}, due})
	}
	r.loaded = max(r.loaded, end)
	return nil
}

// packetize emits the RTP packets of a frame in the format of m.
func packetize(m *sdp.Media, f *media.Frame, emit func(pkt []byte)) {
	p := frames.Packetizer{Type: uint8(m.PayloadType), Most: maxPayload}
	ts := uint32(rtp.Ticks(f.PTS, m.ClockRate))
	switch c := media.Codec(strings.ToUpper(m.Encoding)); c {
	case media.H264, media.H265:
		units := slices.Collect(codec.NALUnits(f.Data))
		for i, unit := range units {
			p.WriteNAL(c.RTP(), unit, ts, i == len(units)-1, emit)
		}
	case media.AV1:
		p.WriteAV1(f.Data, f.IsKey, ts, emit)
	case media.VP9:
		p.WriteVP9(f.Data, f.IsKey, ts, emit)
	case media.Alaw:
		var samples g711.Mulaw
		samples.Unmarshal(f.Data)
		data, _ := g711.Alaw(samples).Marshal() // fails only for half a sample
		p.WriteAudio(c, data, ts, emit)
	case media.MPEGTS:
		pkt := append([]byte{0x80, p.Type, rtp.HeaderLen - 1: 0}, f.Data...)
		playout.SetTimestamp(pkt, ts)
		emit(pkt)
	default:
		p.WriteAudio(c, f.Data, ts, emit)
	}
}
