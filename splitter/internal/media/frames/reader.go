package frames

import (
	"encoding/binary"
	"slices"
	"time"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/rtpjpeg"
)

// A Source provides the RTP packets of a stream, and its clock.
type Source interface {
	// Packet returns the next RTP packet and its track index, or nil if there is none yet. The packet is valid until
	// the next call.
	Packet() (pkt []byte, track int)
	// PTS returns the time of a track's RTP timestamp on the stream's timeline.
	PTS(ts uint32, track int) time.Duration
}

// A Sink takes frames, as a packager does. It embeds media.PlainSink for the methods that it does not need.
type Sink interface {
	// Tracks returns the tracks that it takes, video first.
	Tracks() []media.Track
	// WriteFrame takes a frame, which is valid only during the call and must not be modified.
	WriteFrame(*media.Frame)
	// AddTracks receives all tracks of the stream when more have started, and returns those that it takes from now on.
	AddTracks([]media.Track) []media.Track
	// IsEager reports whether it needs no Duration for video. It then gets most frames one frame earlier, without it.
	IsEager() bool
	// TakesPromises reports whether the frames of derived tracks may have a promise instead of their data.
	TakesPromises() bool
	// FlushFrames is called when no more frames are waiting.
	FlushFrames()
	// Finish is called when the source has stopped. It releases the frames that wait for later ones.
	Finish()
}

// A Reader converts the packets of a Source to frames, once for all its sinks. It depacketizes only the tracks that
// they take. Errors is safe for concurrent use with Work, but no other method is.
type Reader struct {
	src    Source
	tracks []*trackReader
	sinks  []Sink
	// firstVideo is the first sink's video, if it has any. Other frames are dropped until that has had a keyframe.
	firstVideo *VideoDepacketizer
	frame      media.Frame
}

// A trackReader holds the depacketizer of one track. If it has none, each payload is a frame.
type trackReader struct {
	media.Track
	sinks []Sink
	video *VideoDepacketizer
	audio *AudioDepacketizer
	jpeg  *rtpjpeg.Depacketizer

	raw       *media.RawAudio
	rawParams *media.AudioParams
}

// NewReader returns a reader with one sink.
func NewReader(src Source, sink Sink) *Reader {
	r := &Reader{src: src, sinks: []Sink{sink}}
	for _, track := range sink.Tracks() {
		if t := r.addTrack(track, sink); t.video != nil {
			r.firstVideo = t.video
		}
	}
	return r
}

func (r *Reader) addTrack(track media.Track, sink Sink) *trackReader {
	if t := r.track(track.ID); t != nil {
		t.sinks = append(t.sinks, sink)
		return t
	}
	t := &trackReader{Track: track, sinks: []Sink{sink}}
	t.video, t.audio = newVideoDepacketizer(&track), newAudioDepacketizer(&track)
	if track.Codec == media.JPEG {
		t.jpeg = &rtpjpeg.Depacketizer{}
	}
	if raw := media.RawAudioOf(&track); raw != nil {
		t.raw, t.rawParams = raw, &media.AudioParams{Codec: track.Codec, Channels: raw.Channels}
	}
	if t.video != nil {
		r.useClock(t)
	}
	r.tracks = append(r.tracks, t)
	return t
}

// Offer offers the stream's tracks to the sinks that can take more.
func (r *Reader) Offer(tracks []media.Track) {
	for _, sink := range r.sinks {
		for _, t := range sink.AddTracks(tracks) {
			r.addTrack(t, sink)
		}
	}
}

func (r *Reader) useClock(t *trackReader) {
	t.video.clock = func(ts uint32) int64 { return t.Ticks(r.src.PTS(ts, t.ID)) }
}

func (r *Reader) track(id int) *trackReader {
	for _, t := range r.tracks {
		if t.ID == id {
			return t
		}
	}
	return nil
}

// Work converts up to about limit bytes of packets, and reports whether more may be waiting.
func (r *Reader) Work(limit int) (more bool) {
	for n := 0; n < limit; {
		pkt, id := r.src.Packet()
		if pkt == nil {
			r.flush()
			return false
		}
		n += len(pkt)
		if t := r.track(id); t != nil {
			r.depacketize(t, pkt)
		}
	}
	return true
}

func (r *Reader) flush() {
	for _, s := range r.sinks {
		s.FlushFrames()
	}
}

func (r *Reader) depacketize(t *trackReader, pkt []byte) {
	switch {
	case t.video != nil:
		r.pushVideo(t, pkt)
	case t.audio != nil:
		t.audio.Depacketize(pkt, func(data []byte, ts uint32, ticks int) { r.emit(t, data, ts, ticks) })
	case t.raw != nil:
		if ticks := t.Ticks(t.raw.Duration(rtp.Payload(pkt))); ticks > 0 {
			r.emit(t, t.raw.Frame(rtp.Payload(pkt)), rtp.Timestamp(pkt), int(ticks))
		}
	case t.jpeg != nil:
		r.emit(t, t.jpeg.Depacketize(pkt), rtp.Timestamp(pkt), 0)
	case t.Codec.IsSparse():
		r.emitSparse(t, rtp.Payload(pkt), rtp.Timestamp(pkt))
	default:
		r.emit(t, rtp.Payload(pkt), rtp.Timestamp(pkt), 0)
	}
}

// pushVideo passes each frame to each sink once: at its end if possible and the sink is eager, or else with the next.
func (r *Reader) pushVideo(t *trackReader, pkt []byte) {
	if f := t.video.Push(pkt); f != nil {
		t.writeTo(f, func(s Sink) bool { return !t.video.wasEarly || !s.IsEager() })
	}
	if f, ok := t.video.takeEarly(); ok {
		r.frame = f
		t.writeTo(&r.frame, Sink.IsEager)
	}
}

// Finish passes the last video frame of a source that has stopped to some sinks, which must not be eager, and then
// finishes them. If the source returns, they get that frame again.
func (r *Reader) Finish(takes func(Sink) bool) {
	for _, t := range r.tracks {
		if t.video == nil {
			continue
		}
		if f, ok := t.video.last(); ok {
			t.writeTo(&f, takes)
		}
	}
	for _, s := range r.sinks {
		if takes(s) {
			s.Finish()
		}
	}
}

// emit writes a frame that depends on no other, unless it is empty.
func (r *Reader) emit(t *trackReader, data []byte, ts uint32, ticks int) {
	if len(data) == 0 || r.isWaiting() {
		return
	}
	pts := r.src.PTS(ts, t.ID)
	r.frame = media.Frame{Data: data, PTS: pts, DTS: pts, IsKey: true, Audio: t.rawParams}
	if t.audio != nil {
		r.frame.Audio = t.audio.Params()
	}
	if ticks > 0 {
		r.frame.Duration = t.Time(int64(ticks))
	}
	t.write(&r.frame)
	r.frame.Data = nil // it may be part of the ring
}

// emitSparse is the inverse of Packetizer.WriteSparse. The frame may be for later, so it does not wait for video.
func (r *Reader) emitSparse(t *trackReader, payload []byte, ts uint32) {
	if len(payload) <= 4 {
		return
	}
	pts, duration := r.src.PTS(ts, t.ID), time.Duration(binary.BigEndian.Uint32(payload))*time.Millisecond
	t.write(&media.Frame{Data: payload[4:], PTS: pts, DTS: pts, Duration: duration, IsKey: true})
}

func (t *trackReader) write(f *media.Frame) { t.writeTo(f, func(Sink) bool { return true }) }

func (t *trackReader) writeTo(f *media.Frame, takes func(Sink) bool) {
	f.Track = t.ID
	for _, s := range t.sinks {
		if takes(s) {
			s.WriteFrame(f)
		}
	}
}

func (r *Reader) isWaiting() bool { return r.firstVideo != nil && !r.firstVideo.On }

// Merge moves the sinks of o to r, if they will not notice: both readers must be about to return the same video frame
// with the same times. The caller ensures that their sources are at the same packet, and discards o on success.
func (r *Reader) Merge(o *Reader) (ok bool) {
	differs := func(theirs *trackReader) bool {
		ours := r.track(theirs.ID)
		return ours != nil && ours.video != nil && !ours.video.agreesWith(theirs.video)
	}
	if r.isWaiting() || o.isWaiting() || slices.ContainsFunc(o.tracks, differs) {
		return false
	}
	for _, t := range o.tracks {
		if ours := r.track(t.ID); ours != nil {
			ours.sinks = append(ours.sinks, t.sinks...)
			continue
		}
		r.tracks = append(r.tracks, t)
		if t.video != nil {
			r.useClock(t)
		}
	}
	r.sinks = append(r.sinks, o.sinks...)
	return true
}

// Remove removes a sink if the reader has it, and reports whether any other is left.
func (r *Reader) Remove(sink Sink) (hasSinks bool) {
	isSink := func(s Sink) bool { return s == sink }
	r.sinks = slices.DeleteFunc(r.sinks, isSink)
	r.tracks = slices.DeleteFunc(r.tracks, func(t *trackReader) bool {
		t.sinks = slices.DeleteFunc(t.sinks, isSink)
		return len(t.sinks) == 0
	})
	return len(r.sinks) > 0
}

// Errors says why tracks yield no frames. The errors name the codec.
func (r *Reader) Errors() (errs []error) {
	for _, t := range r.tracks {
		if t.video != nil {
			errs = append(errs, t.video.Err())
		} else if t.audio != nil {
			errs = append(errs, t.audio.Err())
		}
	}
	return slices.DeleteFunc(errs, func(err error) bool { return err == nil })
}
