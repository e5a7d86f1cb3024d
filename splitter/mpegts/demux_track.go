package mpegts

import (
	"cmp"
	"slices"
	"time"

	"weir/proxy/rtp"
	"weir/proxy/sdp"
	"weir/splitter/frames"
	"weir/splitter/internal/format/codec"
	"weir/splitter/internal/format/media"
)

// A trackDemuxState is the demuxer's state for one elementary stream.
type trackDemuxState struct {
	pid         uint16
	index       int // in the SDP
	format      *streamFormat
	track       media.Track // that of format, until audio has been announced
	language    string
	isAnnounced bool  // the first audio frame has set track
	rate        int64 // RTP clock rate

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

	audio audioDemuxState

	packetizer frames.Packetizer
}

// A streamFormat describes how one type of elementary stream is converted to RTP.
type streamFormat struct {
	media.Track               // for audio, only Kind and Codec are final
	codec       rtp.Codec     // for video
	framing     *audioFraming // for audio, until the content shows another
}

// frameTime returns the DTS and PTS of the frame being emitted.
func (t *trackDemuxState) frameTime() FrameTime {
	pts := rtp.Duration(t.pts, t.rate)
	return FrameTime{pts - duration(t.dtsOffset), pts}
}

// hasSameCodec reports whether tracks t and o have the same codec and framing.
func (t *trackDemuxState) hasSameCodec(o *trackDemuxState) bool { return t.format == o.format }

// isSameStream reports whether o has the same stream format and PID.
func (t *trackDemuxState) isSameStream(o *trackDemuxState) bool {
	return t.hasSameCodec(o) && t.pid == o.pid
}

// newTrack returns the track for a PMT entry, or nil if its format is unsupported.
func (d *Demuxer) newTrack(e *pmtEntry, number int) *trackDemuxState {
	v := e.format()
	if v == nil {
		return nil
	}
	t := d.newCodecTrack(v, number)
	t.pid, t.language, t.audio.opus = e.pid, e.language(), e.opusMapping()
	if v.Kind == media.Video {
		t.video = &frameSplitter{codec: v.codec, maxSize: maxOtherFrame}
		t.video.emit = func(f *videoFrame) { d.emitVideo(t, f) }
	}
	return t
}

func (d *Demuxer) newCodecTrack(v *streamFormat, number int) *trackDemuxState {
	return &trackDemuxState{index: number, format: v, track: v.Track, rate: 90000,
		audio:      audioDemuxState{isSDPBinding: d.Most != 0},
		packetizer: frames.Packetizer{Type: payloadType, SSRC: uint32(number), Most: cmp.Or(d.Most, maxPayload)}}
}

// payloadType is the RTP payload type of every track. They can share it, because each track is its own RTP session.
const payloadType = 96

// describe builds the SDP for tracks. Tracks without a frame so far are marked as missing.
func describe(tracks []*trackDemuxState) (*sdp.Session, error) {
	if !slices.ContainsFunc(tracks, func(t *trackDemuxState) bool { return t.hasFrames }) {
		return nil, ErrNoSupportedTracks
	}
	all := make([]media.Track, len(tracks))
	for i, t := range tracks {
		all[i] = t.track
		all[i].Codec, all[i].Language = cmp.Or(t.track.Codec, "unknown"), t.language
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
		t.packetizer.WriteNAL(t.format.codec, unit, uint32(at), i == len(f.units)-1, emit)
	}
}
