package mpegts

import (
	"bytes"
	"cmp"
	"slices"

	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
)

// The formats that the demuxer supports.
var (
	h264Format      = &streamFormat{Track: media.VideoTrack(media.H264)}
	h265Format      = &streamFormat{Track: media.VideoTrack(media.H265)}
	adtsFormat      = newAudioFormat(media.AAC, adtsFraming)
	latmFormat      = newAudioFormat(media.AAC, latmFraming)
	mpegAudioFormat = newAudioFormat(media.MPEGAudio, mpegFraming)
	ac3Format       = newAudioFormat(media.AC3, ac3Framing)
	eac3Format      = newAudioFormat(media.EAC3, ac3Framing)
	opusFormat      = newAudioFormat(media.Opus, opusFraming)
	dtsFormat       = newAudioFormat(media.DTS, dtsFraming) // only for ReadAll
	unlabeledFormat = newAudioFormat("", adtsFraming)
)

func newAudioFormat(c media.Codec, f *audioFraming) *streamFormat {
	return &streamFormat{Track: media.Track{Kind: media.Audio, Codec: c, ClockRate: 90000}, framing: f}
}

// isOptional reports whether a stream may come and go without a restart of the outputs, since browser and radio outputs
// do not use it.
func (f *streamFormat) isOptional() bool { return f.framing == ac3Framing || f == unlabeledFormat }

// audioDemuxState is the state of a trackDemuxState with audio.
type audioDemuxState struct {
	audioParserState
	announced  audioConfig // of the first frame, and so of the SDP
	mismatches int         // consecutive frames that were dropped because the SDP does not fit them

	// Once the AAC configuration has changed, frames keep an ADTS header, which the packagers follow. RTSP players need
	// not, so isSDPBinding rules that out.
	isSDPBinding, hasChanged bool
	scratch                  []byte
}

// packetizeAudio emits the audio frames of a PES payload as RTP packets.
func packetizeAudio(t *trackDemuxState, data []byte, at int64, hasPTS bool, emit func(*trackDemuxState, []byte)) {
	t.parseAudio(data, at, hasPTS, func(frame []byte, _ int) {
		t.packetizer.WriteAudio(t.audio.announced.codec, frame, uint32(t.pts), func(pkt []byte) { emit(t, pkt) })
	})
}

// parseAudio calls put for each audio frame in a PES payload, with t.pts set to the frame's PTS. A frame may continue
// in the next PES packet. The packet's PTS belongs to the first frame that starts in it.
func (t *trackDemuxState) parseAudio(data []byte, at int64, hasPTS bool, put func(frame []byte, ticks int)) {
	p, old := &t.audio.audioParserState, len(t.partialFrame)
	p.framing = cmp.Or(p.framing, t.format.framing)
	b := append(t.partialFrame, data...)
	off, isChecked := 0, false
	skipped := 0 // LATM frames before the first with a configuration
	for off < len(b) {
		size := p.framing.size(p, b[off:])
		if size > 0 && p.isLost && off+size < len(b) && p.framing.size(p, b[off+size:]) == 0 {
			size = 0 // frame data can look like a sync word
		}
		if size == 0 {
			if !isChecked && p.detect(data, !t.isAnnounced && !p.isLost) {
				off = -1
			}
			off, isChecked, p.isLost = off+1, true, true
			continue
		}
		if off+size > len(b) {
			if off >= old && hasPTS {
				t.pts, t.hasPTS = at*t.rate/90000, true
			}
			break
		}
		p.frames, p.isLost = p.frames[:0], false
		if p.framing.parse(p, b[off:off+size]); len(p.frames) > 0 {
			t.announceAudio()
			if off >= old && hasPTS {
				t.pts, t.hasPTS, hasPTS = at*t.rate/90000+int64(skipped*t.audioTicks()), true, false
			}
			t.putAudio(put)
		} else if off >= old && p.framing == latmFraming {
			skipped++
		}
		off += size
	}
	if t.partialFrame = append(b[:0], b[off:]...); len(t.partialFrame) > maxPayload {
		t.partialFrame = t.partialFrame[:0]
	}
}

// announceAudio describes the track by its first usable frame. Until then, the track's clock is the PES clock.
func (t *trackDemuxState) announceAudio() {
	if a := &t.audio; !t.isAnnounced && a.frames[0] != nil {
		t.track, t.isAnnounced, a.announced = a.track(), true, a.config
		rate := int64(t.track.ClockRate)
		t.pts, t.rate = t.pts*rate/t.rate, rate
	}
}

// audioTicks returns the duration of the last frame on the track's clock.
func (t *trackDemuxState) audioTicks() int {
	a := &t.audio
	return (a.samples*int(t.rate) + a.config.rate/2) / a.config.rate
}

// putAudio passes on the frames that were just parsed, and advances t.pts.
func (t *trackDemuxState) putAudio(put func(frame []byte, ticks int)) {
	ticks := t.audioTicks()
	for _, frame := range t.audio.frames {
		if frame = t.audio.fit(frame); frame != nil && t.hasPTS {
			put(frame, ticks)
		}
		t.pts += int64(ticks)
	}
}

// fit returns a frame in the form in which the announced track can carry it, or nil. Only AAC frames do not describe
// their own layout and sample rate.
func (a *audioDemuxState) fit(frame []byte) []byte {
	isAAC := a.config.codec == media.AAC
	if frame == nil || isAAC && len(frame) > codec.MaxAACFrame {
		return nil
	}
	differs := a.config.aac != a.announced.aac
	if a.config.codec != a.announced.codec || differs && (a.isSDPBinding || a.adts.Channels() == 0) {
		a.mismatches++
		return nil
	}
	if a.mismatches, a.hasChanged = 0, a.hasChanged || differs; a.hasChanged && a.adts.Channels() > 0 {
		a.scratch = a.adts.AppendFrame(a.scratch[:0], frame)
		return a.scratch
	}
	return frame
}

// checkAudioFormat fails if the audio track in use has not fitted its SDP for about half a second. A few such frames
// may only be damaged.
func (d *Demuxer) checkAudioFormat(t *trackDemuxState) error {
	isLasting := t.audio.mismatches > 25 && d.collector == nil
	if isLasting && !t.isFurther && t == d.tracks[slices.IndexFunc(d.tracks, t.hasSameCodec)] {
		return ErrTracksChanged
	}
	return nil
}

func (s *Stream) addAudio(t *trackDemuxState, data []byte, at int64, hasPTS bool) {
	t.parseAudio(data, at, hasPTS, func(frame []byte, ticks int) {
		s.setClockRate(int(t.rate))
		pts, length := s.Time(t.pts), s.Time(int64(ticks))
		f := media.Frame{Data: bytes.Clone(frame), PTS: pts, DTS: pts, Duration: length, IsKey: true}
		s.Frames = append(s.Frames, f)
	})
}

// DemuxPackedAudio consumes an HLS packed audio segment (RFC 8216 §3.4): an ID3 tag with the first PTS, then whole AAC,
// MPEG audio or AC-3 frames. If the tag is missing, the argument near is used as the first PTS, in 90 kHz ticks.
func (d *Demuxer) DemuxPackedAudio(b []byte, near int64) error {
	b, at := codec.CutTimestampTags(b, near)
	if d.tracks == nil {
		d.tracks = []*trackDemuxState{d.newCodecTrack(unlabeledFormat)}
	}
	t := d.tracks[0]
	if at, ok := d.unwrapPTS(t, at); ok {
		packetizeAudio(t, b, at, true, d.emit)
	}
	return d.checkAudioFormat(t)
}
