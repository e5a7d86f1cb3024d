package mpegts

import (
	"encoding/binary"
	"slices"
	"time"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
)

// PIDs of the muxer's output. Elementary streams are numbered from firstPID.
const (
	patPID   = 0
	pmtPID   = 0x1000
	firstPID = 0x100
)

const (
	// muxDelay is a frame's DTS minus its send time. Audio may arrive this much later than its video.
	muxDelay = 400 * time.Millisecond
	// maxFrameSpread is the longest time over which a video frame's packets are spread.
	maxFrameSpread = 200 * time.Millisecond
	// pcrInterval is the desired interval between PCRs within a burst.
	pcrInterval = 40 * time.Millisecond
	// psiInterval is the interval at which the PAT and PMT repeat, as TVs require (ETSI TR 101 290 §5.2.1).
	psiInterval = 400 * time.Millisecond
	// audioWaitTimeout is how long audio waits for a video frame before it is sent on its own.
	audioWaitTimeout = time.Second
	// maxGathered limits, in bytes, the TS packets collected for one burst and the pending audio of each track. Data
	// that reaches the limit is published at once, regardless of its duration.
	maxGathered = 1 << 20
	// maxAudioBurst bounds the duration of an audio-only burst in 90 kHz ticks, and so the number of PCR packets in it.
	maxAudioBurst = 60 * 90000
)

// A muxer multiplexes frames into a transport stream.
type muxer struct {
	p     *Packager
	video *videoStream   // nil for an audio-only stream
	audio []*audioStream // in PMT order

	pat, pmt pidWriter
	pmtBody  []byte
	pcr      *pidWriter

	buf        []byte        // the burst being built
	frameStart int           // offset of the last frame in buf
	pcrBefore  pidWriter     // state of pcr before that frame
	at, end    time.Duration // send schedule of buf
	key        bool          // buf starts with a keyframe
	pes        []byte        // scratch buffer for a video PES packet
	lastPSI    time.Duration // send time of the last PAT and PMT
}

// videoStream is the state of the muxer's video track.
type videoStream struct {
	pidWriter
	frameDuration time.Duration // of the last frame
}

// newMuxer returns a muxer, and the tracks that it carries: one of video, and all of audio.
func newMuxer(p *Packager, tracks []media.Track) (m *muxer, carried []media.Track) {
	m = &muxer{p: p, pat: pidWriter{pid: patPID}, pmt: pidWriter{pid: pmtPID}}
	video := media.Select(tracks, media.Video, media.Is(media.H264, media.H265, media.MPEG2Video))
	for i := range tracks {
		t, pid := &tracks[i], firstPID+uint16(len(carried))
		if t == video {
			m.video = &videoStream{pidWriter: pidWriter{pid: pid}}
			m.pmtBody = appendPMTEntry(m.pmtBody, pid, videoStreamType(t.Codec))
			m.pcr, carried = &m.video.pidWriter, slices.Insert(carried, 0, *t)
		} else if a := newAudioStream(t); a != nil {
			a.pid, a.streamType.descriptors = pid, appendLanguage(a.streamType.descriptors, t)
			m.pmtBody = appendPMTEntry(m.pmtBody, pid, a.streamType)
			m.audio, carried = append(m.audio, a), append(carried, *t)
		}
	}
	if len(carried) == 0 {
		return nil, nil
	}
	if m.pcr == nil {
		m.pcr = &m.audio[0].pidWriter
	}
	m.pmtBody = append(binary.BigEndian.AppendUint16(nil, 0xe000|m.pcr.pid), append([]byte{0xf0, 0}, m.pmtBody...)...)
	return m, carried
}

// A streamType is how a PMT declares a codec: a stream_type value and descriptors.
type streamType struct {
	id          byte
	descriptors []byte
}

func appendPMTEntry(b []byte, pid uint16, k streamType) []byte {
	b = binary.BigEndian.AppendUint16(append(b, k.id), 0xe000|pid)
	return append(binary.BigEndian.AppendUint16(b, 0xf000|uint16(len(k.descriptors))), k.descriptors...)
}

// registration returns a registration descriptor with the given format identifier.
func registration(name string) []byte { return append([]byte{5, byte(len(name))}, name...) }

// appendLanguage appends the ISO 639 language descriptor of an audio track (§2.6.18), if it has a language or a role.
func appendLanguage(b []byte, t *media.Track) []byte {
	audioType := audioTypes[t.Role]
	if t.Language == "" && audioType == 0 {
		return b
	}
	return append(append(append(b, languageTag, 4), media.ISO639(t.Language)...), audioType)
}

var audioTypes = map[media.Role]byte{
	media.Description: descriptionAudioType, media.Supplementary: hardOfHearingAudioType,
}

func to90kHz(d time.Duration) int64 { return codec.Ticks(d, 90000) }

func duration(ticks int64) time.Duration { return rtp.Duration(ticks, 90000) }

// writeVideo multiplexes a video frame and the pending audio.
func (m *muxer) writeVideo(f *media.Frame) {
	v := m.video
	pts, dts := to90kHz(f.PTS), to90kHz(f.DTS)
	v.frameDuration = duration(to90kHz(f.Duration))
	m.beginFrame(f.IsKey, duration(dts)-muxDelay)
	m.pes = appendAnnexB(appendPESHeader(m.pes[:0], 0xe0, 0, pts, dts), f)
	m.buf = v.appendPES(m.buf, m.pes, nil, adaptationFlags{pcr: true, key: f.IsKey})
	m.finishFrame(duration(dts)-muxDelay, min(v.frameDuration, maxFrameSpread), f.IsKey)
}

func (m *muxer) writeAudio(f *media.Frame) {
	a := m.audio[slices.IndexFunc(m.audio, func(a *audioStream) bool { return a.track.ID == f.Track })]
	a.add(f)
	m.maybeFlushAudio(a)
}

// maybeFlushAudio sends pending audio without a video frame, if the stream has no video or its video has stalled. In an
// audio-only stream, the first track normally triggers the flush for all tracks. Another track triggers it only after
// audioWaitTimeout, in case the first has stopped.
func (m *muxer) maybeFlushAudio(a *audioStream) {
	from, to := a.pendingSpan()
	wait := 100 * time.Millisecond
	if m.video != nil {
		wait = max(audioWaitTimeout, 4*m.video.frameDuration)
	} else if a != m.audio[0] {
		wait = audioWaitTimeout
	}
	if duration(to-from) < wait && a.pending < maxGathered {
		return
	}
	at := duration(from) - muxDelay
	m.beginFrame(m.video == nil, max(at, m.end))
	if m.video != nil || len(m.audio[0].runs) == 0 { // no other packet carries a PCR
		m.buf = m.pcr.appendPCRPacket(m.buf)
	}
	m.finishFrame(at, duration(min(max(to-from, 1), maxAudioBurst)), m.video == nil)
}

// beginFrame starts a video frame or a run of audio, with the PAT and PMT if they are due. A keyframe starts a new
// burst.
func (m *muxer) beginFrame(key bool, at time.Duration) {
	if key {
		m.publish()
	}
	m.frameStart, m.pcrBefore = len(m.buf), *m.pcr
	if !key && at-m.lastPSI < psiInterval {
		return
	}
	m.lastPSI = at
	m.buf = m.appendTables(m.buf)
}

func (m *muxer) appendTables(b []byte) []byte {
	b = m.pat.appendSection(b, 0, 1, []byte{0, 1, 0xe0 | pmtPID>>8, pmtPID & 0xff})
	return m.pmt.appendSection(b, 2, 1, m.pmtBody)
}

// finishFrame appends the pending audio and stamps the PCRs with their send times, which never go back. It publishes
// the burst if that is long or large enough.
func (m *muxer) finishFrame(at, length time.Duration, key bool) {
	for i, a := range m.audio {
		m.buf = a.appendPending(m.buf, m.video == nil && i == 0)
	}
	if at < 0 { // the PCR stays at 0 until the timestamps have reached muxDelay
		length = max(at+length, 0)
	}
	if at = max(at, m.end); m.frameStart == 0 {
		m.at, m.key = at, key
	}
	m.insertPCRs(int((length - 1) / pcrInterval))
	packets := m.buf[m.frameStart:]
	n := len(packets) / packetSize
	for i := range n {
		Restamp(packets[i*packetSize:][:packetSize], at+length*time.Duration(i)/time.Duration(n))
	}
	if m.end = at + length; m.end-m.at >= m.p.Gather || len(m.buf) >= maxGathered {
		m.publish()
	}
}

// publish publishes the burst being built, if it is not empty.
func (m *muxer) publish() {
	if len(m.buf) == 0 {
		return
	}
	b, begins := m.p.newBurst(slices.Clone(m.buf), m.at, m.end-m.at), (*PacketBurst)(nil)
	if m.key {
		begins = b
	}
	m.p.publish(b, begins)
	m.buf = m.buf[:0]
}

// insertPCRs inserts the given number of PCR-only packets, evenly spaced, among the TS packets of the last frame.
func (m *muxer) insertPCRs(more int) {
	if more <= 0 {
		return
	}
	packets, count := slices.Clone(m.buf[m.frameStart:]), m.pcrBefore
	n := len(packets) / packetSize
	m.buf = m.buf[:m.frameStart]
	for i := range n {
		p := packets[i*packetSize:][:packetSize]
		m.buf = append(m.buf, p...)
		if pidOf(p) == m.pcr.pid && p[3]&0x10 != 0 {
			count.continuity = p[3]&15 + 1
		}
		for k := i * more / n; k < (i+1)*more/n; k++ {
			m.buf = count.appendPCRPacket(m.buf)
		}
	}
}

func videoStreamType(c media.Codec) streamType {
	switch c.RTP() {
	case rtp.H265:
		return streamType{0x24, registration("HEVC")}
	case rtp.MPEG:
		return streamType{0x02, nil}
	}
	return streamType{0x1b, nil}
}

// appendAnnexB appends a frame in Annex B format, after an access unit delimiter. A keyframe without an SPS gets the
// parameter sets. MPEG-2 video is appended unchanged.
func appendAnnexB(b []byte, f *media.Frame) []byte {
	c := f.Video.Codec
	switch c {
	case rtp.MPEG:
		return append(b, f.Data...)
	case rtp.H265:
		b = append(b, 0, 0, 0, 1, 35<<1, 1, 0x50)
	default:
		b = append(b, 0, 0, 0, 1, 9, 0xf0)
	}
	if f.IsKey && !codec.HasSPS(c, f.Data) {
		for _, s := range f.Video.Sets {
			b = append(append(b, 0, 0, 0, 1), s...)
		}
	}
	for nal := range codec.NALUnits(f.Data) {
		if !codec.IsDelimiter(c, nal) {
			b = append(append(b, 0, 0, 0, 1), nal...)
		}
	}
	return b
}
