package mpegts

import (
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/media/frames"
)

// An audioFraming is one way in which an elementary stream delimits audio frames.
type audioFraming struct {
	// size returns the size of the frame that starts at b, or 0 if none does. If b ends within the header, it returns
	// more than len(b).
	size func(p *audioParserState, b []byte) int
	// parse sets p.config, p.frames and p.samples from a whole frame.
	parse func(p *audioParserState, frame []byte)
}

var (
	adtsFraming = &audioFraming{adtsSize, parseADTS}
	latmFraming = &audioFraming{latmSize, parseLATM}
	mpegFraming = &audioFraming{mpegSize, parseMPEG}
	ac3Framing  = &audioFraming{ac3Size, parseAC3} // also E-AC-3
	opusFraming = &audioFraming{opusSize, parseOpus}
	dtsFraming  = &audioFraming{dtsSize, parseDTS} // only where the PMT declares it

	audioFramings = [...]*audioFraming{adtsFraming, ac3Framing, mpegFraming, latmFraming, opusFraming}
)

// An audioConfig is what an SDP says about an audio track.
type audioConfig struct {
	codec          media.Codec
	rate, channels int
	aac            string // the AudioSpecificConfig
	isMP2          bool
}

// An audioParserState holds what one audio frame leaves for the next.
type audioParserState struct {
	framing *audioFraming
	isLost  bool // bytes were skipped since the last frame

	// The result of the last parse. An ADTS or LATM frame may hold several AAC frames.
	config  audioConfig
	frames  [][]byte // nil for one that is unusable
	samples int      // in each of them

	adts       codec.ADTSConfig
	latm       codec.LATMConfig
	opus       codec.OpusMapping // from the PMT
	syncframes int               // in the last E-AC-3 frame
}

// track describes the audio by its last frame.
func (p *audioParserState) track() media.Track {
	c := &p.config
	switch c.codec {
	case media.AAC:
		t, _ := media.AACTrack([]byte(c.aac))
		t.ClockRate, t.Channels = c.rate, c.channels
		return t
	case media.Opus:
		return media.OpusTrack(p.opus)
	}
	t := media.AudioTrack(c.codec, c.rate, c.channels)
	t.IsMP2 = c.isMP2
	return t
}

// detect switches to the framing that a PES payload really has, as ffmpeg does when the PMT is wrong. It reports
// whether the framing has changed. With isFirst, a valid header at the start of the payload is evidence enough.
func (p *audioParserState) detect(payload []byte, isFirst bool) (changed bool) {
	if len(payload) == 0 || p.framing.hasRun(payload) {
		return false
	}
	for _, f := range audioFramings {
		if f != p.framing && (f.hasRun(payload) || isFirst && len(payload) > 3 && f.size(p, payload) > 0) {
			p.framing = f
			return true
		}
	}
	return false
}

// hasRun reports whether b has three consecutive frames, or consists of whole frames. Other data rarely does.
func (f *audioFraming) hasRun(b []byte) bool {
	var p audioParserState
	for start := range b {
		for at, n := start, 1; at < len(b); n++ {
			size := f.size(&p, b[at:])
			if at += size; size == 0 || at > len(b) {
				break
			}
			if n == 3 || start == 0 && at == len(b) {
				return true
			}
		}
	}
	return false
}

func adtsSize(_ *audioParserState, b []byte) int {
	if len(b) < codec.ADTSHeaderLen && (codec.HasADTSSync(b) || len(b) == 1 && b[0] == 0xff) {
		return codec.ADTSHeaderLen
	}
	_, _, size := codec.ParseADTS(b)
	return size
}

func parseADTS(p *audioParserState, frame []byte) {
	before := p.adts
	p.frames, p.samples = p.adts.Split(p.frames, frame), 1024
	if a := &p.adts; *a != before || p.config.codec != media.AAC {
		p.config = audioConfig{media.AAC, a.SampleRate(), a.Channels(), string(a.Config()), false}
	}
	if p.config.channels == 0 {
		clear(p.frames)
	}
}

// latmSize handles LOAS, the sync layer of LATM (ISO/IEC 14496-3 §1.7.2).
func latmSize(_ *audioParserState, b []byte) int {
	switch {
	case b[0] != 0x56 || len(b) > 1 && b[1]&0xe0 != 0xe0:
		return 0
	case len(b) < 3:
		return 3
	}
	return 3 + (int(b[1]&0x1f)<<8 | int(b[2]))
}

// parseLATM parses an AudioMuxElement. Only some carry the configuration.
func parseLATM(p *audioParserState, frame []byte) {
	p.frames, _ = p.latm.Split(p.frames, frame[3:])
	if config := p.latm.Config; config != nil && p.config.aac != string(config) {
		c, _ := codec.ParseAACConfig(config)
		p.config = audioConfig{media.AAC, c.SampleRate, codec.AACChannels(&c), string(config), false}
		p.samples = codec.AACFrameSamples(&c)
		p.adts, _ = codec.ADTSOf(config)
	}
}

func mpegSize(_ *audioParserState, b []byte) int {
	if len(b) < 4 && b[0] == 0xff {
		return 4
	}
	h, _ := frames.MPEGHeader(b)
	return h.Size
}

func parseMPEG(p *audioParserState, frame []byte) {
	h, _ := frames.MPEGHeader(frame)
	p.config = audioConfig{codec: media.MPEGAudio, rate: h.Rate, isMP2: h.Layer < 3}
	p.frames, p.samples = append(p.frames, frame), h.Samples
}

// maxSyncframes is the most that an E-AC-3 frame can have: eight independent substreams with eight dependent ones each.
const maxSyncframes = 72

// ac3Size returns the size of a syncframe. For E-AC-3, that includes the other substreams that follow it. If b ends
// before as many substreams as the previous frame had, the result exceeds len(b), so that the caller waits for more.
func ac3Size(p *audioParserState, b []byte) (size int) {
	for n := 0; n < maxSyncframes && size <= len(b); n++ {
		rest := b[size:]
		if len(rest) == 0 && n >= p.syncframes {
			break
		}
		if len(rest) < codec.AC3HeaderLen && (len(rest) == 0 || rest[0] == 0x0b) {
			return len(b) + 1
		}
		h, ok := codec.ParseAC3(rest)
		if !ok || n > 0 && h.IsPrimary() {
			break
		}
		if size += h.Size; n == 0 && !(h.IsEnhanced() && h.IsPrimary()) {
			break
		}
	}
	return size
}

// parseAC3 skips a substream that is not part of an E-AC-3 frame. Of Blu-ray's E-AC-3, that leaves the AC-3 core.
func parseAC3(p *audioParserState, frame []byte) {
	h, _ := codec.ParseAC3(frame)
	if !h.IsPrimary() {
		p.syncframes++
		return
	}
	p.config = audioConfig{codec: media.AC3, rate: h.Rate, channels: h.Channels()}
	if p.frames, p.samples = append(p.frames, frame), h.Samples; h.IsEnhanced() {
		p.config.codec = media.EAC3
	}
	p.syncframes = 0
	for ok := true; ok; h, ok = codec.ParseAC3(frame) {
		frame = frame[h.Size:]
		p.syncframes++
	}
}

func opusSize(_ *audioParserState, b []byte) int {
	_, size := parseOpusHeader(b)
	return size
}

// parseOpusHeader returns the length of the control header at the start of b, and the size of the frame including it.
func parseOpusHeader(b []byte) (headerLen, size int) {
	if b[0] != 0x7f || len(b) > 1 && b[1]&0xe0 != 0xe0 {
		return 0, 0
	}
	headerLen = 2
	for more := true; more; headerLen++ {
		if headerLen >= len(b) {
			return 0, len(b) + 1
		}
		size, more = size+int(b[headerLen]), b[headerLen] == 255
		if size == 0 || size > maxPayload {
			return 0, 0
		}
	}
	headerLen += int(b[1]>>3&2 + b[1]>>2&2) // start and end trim
	if b[1]&4 != 0 {                        // an extension, after its length
		if headerLen >= len(b) {
			return 0, len(b) + 1
		}
		headerLen += 1 + int(b[headerLen])
	}
	return headerLen, headerLen + size
}

func parseOpus(p *audioParserState, frame []byte) {
	headerLen, _ := parseOpusHeader(frame)
	p.config, p.samples = audioConfig{codec: media.Opus, rate: 48000}, frames.OpusTicks(frame[headerLen:])
	p.frames = append(p.frames, frame[headerLen:])
}

func dtsSize(_ *audioParserState, b []byte) int {
	if len(b) < codec.DTSHeaderLen {
		return codec.DTSHeaderLen
	}
	return codec.ParseDTS(b).Size
}

// parseDTS keeps only the core of DTS-HD.
func parseDTS(p *audioParserState, frame []byte) {
	if h := codec.ParseDTS(frame); h.Samples > 0 {
		p.config, p.samples = audioConfig{codec: media.DTS, rate: h.Rate}, h.Samples
		p.frames = append(p.frames, frame)
	}
}
