package mpegts

import (
	"cmp"
	"math"
	"slices"
	"time"

	"weir/proxy/format/sdp"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/media/frames"
)

// A trackDemuxState is the demuxer's state for one elementary stream.
type trackDemuxState struct {
	pid         uint16
	index       int // in the SDP; notDescribed for a track of a later PMT that has yet to be added
	format      *streamFormat
	track       media.Track // that of format, until audio has been announced
	labels      media.Track // the Language, as a tag or ISO 639 code, and the Role that the PMT declares
	isFurther   bool        // audio that viewers can do without; set only for a TrackSink
	isAnnounced bool        // the first audio frame has set track
	rate        int64       // RTP clock rate

	pes          pesReader
	video        *frameSplitter // nil for audio
	partialFrame []byte         // an audio frame that continues in the next PES packet

	hasFrames   bool          // a frame has been emitted
	pts         int64         // of the next frame, in ticks of rate
	firstDTS    time.Duration // of the first frame
	dtsOffset   int64         // PTS minus DTS, at 90 kHz
	hasPTS      bool
	lastPTS     int64 // of the last PES packet, at 90 kHz
	outliers    int   // consecutive PES packets with an outlying PTS
	lastOutlier int64 // PTS of the last of them

	borrower *trackDemuxState // a main track that has lost its own stream, and gets this one's packets too

	audio  audioDemuxState
	sparse sparseDemuxState

	packetizer frames.Packetizer
}

const notDescribed = math.MaxInt

// A streamFormat describes how one type of elementary stream is converted to RTP.
type streamFormat struct {
	media.Track               // for audio, only Kind and Codec are final
	framing     *audioFraming // for audio, until the content shows another
}

// hasSameCodec reports whether tracks t and o have the same codec and framing.
func (t *trackDemuxState) hasSameCodec(o *trackDemuxState) bool { return t.format == o.format }

// isSameStream reports whether o has the same stream format, PID and teletext page.
func (t *trackDemuxState) isSameStream(o *trackDemuxState) bool {
	return t.hasSameCodec(o) && t.pid == o.pid && t.sparse.page == o.sparse.page
}

func (t *trackDemuxState) isAudio() bool  { return t.format.Kind == media.Audio }
func (t *trackDemuxState) isSparse() bool { return t.format.Codec.IsSparse() }

// isExtra reports whether the track may come and go without a restart of the outputs, and is never waited for long.
func (t *trackDemuxState) isExtra() bool { return t.isFurther || t.isSparse() }

// newTracks returns the tracks for a PMT entry: none if its format is unsupported, and several for teletext.
func (d *Demuxer) newTracks(e *pmtEntry) []*trackDemuxState {
	v := e.format()
	if _, c := e.unsupportedCodec(); v == nil && c == media.DTS && d.isReadingAll() {
		v = dtsFormat
	}
	if v == nil {
		return d.newSparseTracks(e)
	}
	t := d.newCodecTrack(v)
	t.pid, t.labels.Language = e.pid, e.language()
	if v.Kind == media.Video {
		t.track.Captions = e.captions()
		t.video = &frameSplitter{codec: v.Codec.RTP(), maxSize: maxOtherFrame}
		t.video.emit = func(f *videoFrame) { d.emitVideo(t, f) }
	} else {
		t.labels.Role, t.audio.opus = e.audioRole(), e.opusMapping()
	}
	return []*trackDemuxState{t}
}

func (d *Demuxer) newCodecTrack(v *streamFormat) *trackDemuxState {
	return &trackDemuxState{format: v, track: v.Track, rate: 90000,
		audio:      audioDemuxState{isSDPBinding: d.Most != 0},
		packetizer: frames.Packetizer{Type: payloadType, Most: cmp.Or(d.Most, maxPayload)}}
}

// setIndex sets the track's index in the SDP, which is also its SSRC.
func (t *trackDemuxState) setIndex(i int) { t.index, t.packetizer.SSRC = i, uint32(i) }

// payloadType is the RTP payload type of every track. They can share it, because each track is its own RTP session.
const payloadType = 96

// labeled returns the track with its language and role.
func (t *trackDemuxState) labeled() media.Track {
	track := t.track
	track.Codec, track.Role = cmp.Or(track.Codec, "unknown"), t.labels.Role
	track.Language = cmp.Or(track.Language, t.labels.Language)
	return track
}

// describe builds the SDP for tracks. Tracks without a frame so far are marked as missing.
func describe(tracks []*trackDemuxState) (*sdp.Session, error) {
	if !slices.ContainsFunc(tracks, func(t *trackDemuxState) bool { return t.hasFrames }) {
		return nil, ErrNoSupportedTracks
	}
	all := make([]media.Track, len(tracks))
	for i, t := range tracks {
		all[i] = t.labeled()
	}
	s, err := media.Describe(all, func(int) int { return payloadType })
	if err != nil {
		return nil, err
	}
	for i, t := range tracks {
		s.Media[i].Missing = !t.hasFrames
	}
	return s, nil
}

// mediaSection returns the SDP media section of one track.
func mediaSection(t media.Track) sdp.Media {
	s, err := media.Describe([]media.Track{t}, func(int) int { return payloadType })
	if err != nil {
		return sdp.Media{Missing: true}
	}
	return s.Media[0]
}

// maxPayload is the default RTP payload size. It can exceed the MTU because the packets stay in this process.
const maxPayload = 60000

// emitVideo passes a video frame on as RTP packets.
func (d *Demuxer) emitVideo(t *trackDemuxState, f *videoFrame) {
	if f.isSkipped {
		t.hasFrames = true // the track is not empty, however long the next keyframe takes
		return
	}
	isNear := func(a, b int64) bool { return max(ptsDiff(a, b), ptsDiff(b, a)) < maxPTSJump }
	if t.hasPTS && f.next.hasPTS && !isNear(f.times.pts, t.pts) && isNear(f.next.pts, t.pts) {
		// Only this timestamp is damaged, and later frames need the frame.
		f.times.dts = t.pts - t.dtsOffset + max(1, ptsDiff(f.next.dts, t.pts-t.dtsOffset)/2)
		f.times.pts = f.times.dts + t.dtsOffset
	}
	at, ok := d.unwrapPTS(t, f.times.pts)
	if !ok && f.next.hasPTS {
		if d.isPlausible(t, codec.UnwrapPTS(f.next.pts, d.lastPTS)) { // it went back by a few seconds
			at, ok = t.pts+1, t.hasPTS
		} else if isNear(f.next.pts, f.times.pts) { // a discontinuity, and this is probably its keyframe
			at, ok = d.unwrapPTS(t, f.times.pts)
		}
	}
	if !ok {
		t.video.recovery.needsKey = true
		return
	}
	t.pts, t.hasPTS, t.dtsOffset = at, true, ptsDiff(f.times.pts, f.times.dts)
	if d.collector != nil {
		d.collector.addVideo(t, f)
		return
	}
	emit := func(pkt []byte) { d.emit(t, pkt) }
	for i, unit := range f.units {
		t.packetizer.WriteNAL(t.video.codec, unit, uint32(at), i == len(f.units)-1, emit)
	}
}
