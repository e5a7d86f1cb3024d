package mpegts

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"

	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/media/scte35"
	"weir/splitter/internal/media/teletext"
)

// Sparse tracks only read the demuxer's clock, so that their timestamps cannot disturb audio or video.
var (
	teletextFormat = &streamFormat{Track: media.SparseTrack(media.WebVTT, 90000)}
	scte35Format   = &streamFormat{Track: media.SparseTrack(media.SCTE35, 90000)}
	id3Format      = &streamFormat{Track: media.SparseTrack(media.ID3, 90000)}
)

// Times are in 90 kHz ticks.
const (
	// pageTimeout is how long a teletext page waits for the header that ends it.
	pageTimeout = 90000 / 2
	// maxPageOffset is how far the PTS of teletext may be from the stream's clock. Teletext is sent just in time (EN
	// 300 472), so a larger offset comes from an inserter with a clock of its own.
	maxPageOffset = 2 * 90000
	// maxSpliceLead is how far a splice time may be from the stream's clock. Beyond that, it counts as immediate.
	maxSpliceLead = 3600 * 90000
	// repeatTimeout is how soon an SCTE-35 command without a time must recur to be a repeat, and not a new event.
	repeatTimeout = 10 * 90000
	// maxRecentSplices is how many SCTE-35 commands are remembered to detect repeats.
	maxRecentSplices = 32
	// maxHeldExternal limits the bytes that each of AddExternalTrack's tracks holds while the demuxer probes.
	maxHeldExternal = 128 << 10
)

// Texts for Demuxer.Warn.
const (
	badSpliceWarning = "the stream has a damaged SCTE-35 section, which is left out"
	badID3Warning    = "the stream has an ID3 tag that is damaged or larger than 60,000 bytes, which is left out"
)

// sparseDemuxState is the state of a trackDemuxState with subtitles or markers.
type sparseDemuxState struct {
	page     int // of teletext
	teletext *teletext.Decoder
	lastPES  int64 // the demuxer's lastPTS at the last PES packet of teletext

	sections sectionBuffer  // of SCTE-35
	isInPES  bool           // the sections are in PES packets, as ffmpeg writes them
	recent   []recentSplice // newest last
}

// A recentSplice is an SCTE-35 command that has been passed on.
type recentSplice struct {
	scte35.Command
	crc    uint32 // for a command of the kind Other, whose meaning is unknown, or one of several
	seenAt int64
	pts    int64
}

// newSparseTracks returns the sparse tracks for a PMT entry.
func (d *Demuxer) newSparseTracks(e *pmtEntry) (tracks []*trackDemuxState) {
	switch {
	case e.streamType == scte35StreamType:
		tracks = append(tracks, d.newSparseTrack(scte35Format, e.pid, teletextPage{}))
	case e.isID3():
		tracks = append(tracks, d.newSparseTrack(id3Format, e.pid, teletextPage{}))
	}
	for _, p := range e.subtitlePages() {
		if teletext.Supports(p.language) {
			tracks = append(tracks, d.newSparseTrack(teletextFormat, e.pid, p))
		}
	}
	return tracks
}

func (d *Demuxer) newSparseTrack(f *streamFormat, pid uint16, p teletextPage) *trackDemuxState {
	t := d.newCodecTrack(f)
	t.pid, t.sparse.page = pid, p.number
	t.labels = media.Track{Language: media.LanguageOfWord(p.language), Role: p.role}
	if p.number != 0 {
		t.sparse.teletext = teletext.NewDecoder(p.number, t.labels.Language, func(pts int64, cue media.Cue) {
			if d.confirm(t) {
				d.emitSparse(t, cue.Data(), pts)
			}
		})
		t.sparse.teletext.Warn = d.warn
	}
	return t
}

// sparseClockRate returns the clock rate of the first video track that has frames, or else of the first such track.
func sparseClockRate(tracks []*trackDemuxState) int64 {
	if slices.ContainsFunc(tracks, func(t *trackDemuxState) bool { return t.hasFrames && t.video != nil }) {
		return 90000
	}
	return tracks[slices.IndexFunc(tracks, func(t *trackDemuxState) bool { return t.hasFrames })].rate
}

// demuxSparse handles a TS packet that is neither video nor audio.
func (d *Demuxer) demuxSparse(p []byte) {
	for _, tracks := range [...][]*trackDemuxState{d.sparse, d.candidates} {
		for _, t := range tracks {
			if t.pid == pidOf(p) {
				d.addSparsePacket(t, p)
			} else if s := &t.sparse; s.teletext != nil && d.lastPTS-s.lastPES > pageTimeout {
				s.teletext.Flush()
			}
		}
	}
}

func (d *Demuxer) addSparsePacket(t *trackDemuxState, p []byte) {
	if codec.TSStartsUnit(p) {
		t.sparse.isInPES = bytes.HasPrefix(codec.TSPayload(p), startCode)
	}
	if t.format != scte35Format || t.sparse.isInPES {
		d.addPacket(t, p)
	} else if t.pes.counter.check(p, codec.TSPayload(p)) != duplicate {
		t.sparse.sections.add(p, func(section []byte) { d.addSplice(t, section) })
	}
}

// sparseTime unwraps a PTS. If that is absent or further than limit from the stream's clock, it returns the current
// time instead. Audio shows that best, because video is sent up to a second ahead. ok is false if there is no time.
func (d *Demuxer) sparseTime(pts int64, hasPTS bool, limit int64) (at int64, ok bool) {
	if !d.hasClock {
		return codec.UnwrapPTS(pts, cmp.Or(max(d.near, 0), pts)), hasPTS
	}
	at = codec.UnwrapPTS(pts, d.lastPTS)
	if hasPTS && max(at-d.lastPTS, d.lastPTS-at) < limit {
		return at, true
	}
	for _, t := range d.tracks {
		if t.isAudio() && t.hasPTS && d.lastPTS-t.lastPTS < probeTimeout {
			return t.lastPTS, true
		}
	}
	return d.lastPTS, true
}

// addSparsePayload handles the payload of a PES packet of a sparse track.
func (d *Demuxer) addSparsePayload(t *trackDemuxState, data []byte, h pesHeader) {
	switch {
	case t.format == id3Format:
		d.addID3(t, data, h)
	case t.format == scte35Format:
		t.sparse.sections.split(data, func(section []byte) { d.addSplice(t, section) })
	case t.sparse.teletext == nil:
		d.findPages(t, data, h)
	default:
		if at, ok := d.sparseTime(h.pts, h.hasPTS, maxPageOffset); ok {
			t.sparse.lastPES = d.lastPTS
			t.sparse.teletext.Decode(data, at)
		}
	}
}

// addID3 passes on the tags that the payload of a PES packet completes.
func (d *Demuxer) addID3(t *trackDemuxState, data []byte, h pesHeader) {
	at, ok := d.sparseTime(h.pts, h.hasPTS, maxPTSJump)
	if !ok {
		return
	}
	if codec.ID3Size(data) > 0 { // or else a tag continues
		if len(t.partialFrame) > 0 {
			d.warn(badID3Warning)
		}
		t.partialFrame, t.pts = t.partialFrame[:0], at
	}
	b := append(t.partialFrame, data...)
	n := codec.ID3Size(b)
	for ; n > 0 && n <= len(b); n = codec.ID3Size(b) {
		d.emitSparse(t, b[:n], t.pts)
		b = b[n:]
	}
	if n == 0 || n > maxPayload {
		if len(bytes.Trim(b, "\x00\xff")) > 0 { // more than padding
			d.warn(badID3Warning)
		}
		b = nil
	}
	t.partialFrame = append(t.partialFrame[:0], b...)
}

// addSplice passes on an SCTE-35 section, unless it is damaged, a heartbeat or a repeat in a live stream.
func (d *Demuxer) addSplice(t *trackDemuxState, section []byte) {
	c, err := scte35.Parse(section)
	if err != nil && !slices.Contains(d.candidates, t) {
		d.warn(badSpliceWarning)
	}
	if err != nil || !d.confirm(t) || c.Kind == scte35.Null {
		return
	}
	at, ok := d.sparseTime(c.Time, c.HasTime, maxSpliceLead)
	s := recentSplice{Command: c, seenAt: d.lastPTS, pts: at}
	if all, _ := scte35.ParseAll(section); c.Kind == scte35.Other || len(all) > 1 {
		s.crc = binary.BigEndian.Uint32(section[len(section)-4:])
	}
	isRepeat := ok && d.collector == nil && t.sparse.remember(s) // ReadAll must not depend on where it starts
	if ok && !isRepeat && !hasSplice(d.external, &s) {
		d.emitSparse(t, section, at)
	}
}

// hasSplice reports whether one of the tracks has had the start or end of a break at about the time of c. Playlists
// repeat those of their segments, often with another event ID.
func hasSplice(tracks []*trackDemuxState, c *recentSplice) bool {
	isSame := func(o recentSplice) bool { return o.Kind == c.Kind && max(o.pts-c.pts, c.pts-o.pts) < 90000 }
	hasSame := func(t *trackDemuxState) bool { return slices.ContainsFunc(t.sparse.recent, isSame) }
	return (c.Kind == scte35.Out || c.Kind == scte35.In) && slices.ContainsFunc(tracks, hasSame)
}

// admitExternalSplice remembers an RTP packet of an external SCTE-35 track, unless the stream has had its command.
func (d *Demuxer) admitExternalSplice(t *trackDemuxState, pkt []byte) bool {
	payload := rtp.Payload(pkt)
	c, _ := scte35.Parse(payload[min(4, len(payload)):]) // after the duration
	s := recentSplice{Command: c, seenAt: d.lastPTS, pts: d.ptsOf(pkt)}
	if hasSplice(d.sparse, &s) {
		return false
	}
	t.sparse.remember(s)
	return true
}

// ptsOf unwraps the timestamp of an RTP packet that has the low 32 bits of a PTS.
func (d *Demuxer) ptsOf(pkt []byte) int64 {
	return d.lastPTS + int64(int32(rtp.Timestamp(pkt)-uint32(d.lastPTS)))
}

// remember records a command, and reports whether it is a repeat. Encoders reuse event IDs, so a command ends the
// memory of those that it cancels, and of untimed ones that it answers.
func (s *sparseDemuxState) remember(c recentSplice) (isRepeat bool) {
	s.recent = slices.DeleteFunc(s.recent, func(o recentSplice) bool {
		if o.Command == c.Command && o.crc == c.crc {
			isRepeat = c.HasTime || c.seenAt-o.seenAt < repeatTimeout
			return true
		}
		return o.EventID == c.EventID && o.Kind != c.Kind && (c.Kind == scte35.Cancel || !o.HasTime)
	})
	s.recent = append(s.recent[max(0, len(s.recent)+1-maxRecentSplices):], c)
	return isRepeat
}

// emitSparse passes on a frame of a sparse track. pts is unwrapped.
func (d *Demuxer) emitSparse(t *trackDemuxState, frame []byte, pts int64) {
	if d.collector != nil {
		d.collector.addSparse(t, frame, pts)
		return
	}
	if !t.packetizer.WriteSparse(frame, 0, uint32(pts), func(pkt []byte) { d.deliverSparse(t, pkt) }) {
		d.warn(badID3Warning) // sections and teletext pages are never that large
	}
}

func (d *Demuxer) warn(text string) {
	if d.Warn != nil {
		d.Warn(text)
	}
}

// deliverSparse delivers an RTP packet whose timestamp is a PTS, or holds it while the demuxer probes.
func (d *Demuxer) deliverSparse(t *trackDemuxState, pkt []byte) {
	if d.session == nil {
		d.held = append(d.held, bufferedPacket{track: t, data: bytes.Clone(pkt)})
		return
	}
	pts := d.ptsOf(pkt)
	if !t.isSparse() {
		if max(pts-d.lastPTS, d.lastPTS-pts) > maxPTSJump { // from the other side of a discontinuity
			return
		}
		if max(pts-t.lastPTS, t.lastPTS-pts) > maxPTSJump { // it starts or resumes
			d.announceTracks()
		}
		t.lastPTS = pts
	}
	binary.BigEndian.PutUint32(pkt[4:], uint32(codec.Rescale(pts, 90000, t.track.ClockRate)))
	d.deliver(t, pkt, duration(pts), duration(pts))
}

// AddExternalTrack adds a track that arrives beside the transport stream, and returns the function that consumes its
// RTP packets. Their timestamps are the low 32 bits of the PTS. The demuxer's sink must be a TrackSink.
func (d *Demuxer) AddExternalTrack(m *sdp.Media) (write func(pkt []byte)) {
	track := media.TrackOf(m, 0)
	track.IsSidecar = false
	t := d.newCodecTrack(&streamFormat{Track: track})
	t.labels, d.external = track, append(d.external, t)
	if d.session != nil {
		d.extendSDP(t)
	}
	held := 0
	return func(pkt []byte) {
		if d.session == nil {
			if held += len(pkt); held > maxHeldExternal {
				return
			}
		}
		if track.Codec == media.SCTE35 && !d.admitExternalSplice(t, pkt) {
			return
		}
		pkt = bytes.Clone(pkt)
		pkt[1] = pkt[1]&0x80 | payloadType
		d.deliverSparse(t, pkt)
	}
}
