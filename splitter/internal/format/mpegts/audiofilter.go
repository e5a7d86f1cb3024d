package mpegts

import (
	"encoding/binary"
	"slices"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/media"
)

// An AudioFilter removes the audio from a transport stream and from its PMTs. Null packets take its place, so the bit
// rate and the PCRs stay valid. The zero value is ready to use.
type AudioFilter struct {
	psi        psiParser
	continuity map[uint16]byte // by the PID of a PMT
	pmts       []byte          // rewritten packets that wait for a place
	out        []byte
}

const maxWaitingPMTs = 8 << 10 // bytes

// Filter returns a copy of an RTP packet without its audio. The result is valid until the next call.
func (f *AudioFilter) Filter(pkt []byte) []byte {
	f.out = append(f.out[:0], pkt...)
	for ts := rtp.Payload(f.out); len(ts) >= packetSize; ts = ts[packetSize:] {
		f.filterPacket(ts[:packetSize])
	}
	return f.out
}

func (f *AudioFilter) filterPacket(p []byte) {
	switch pid := pidOf(p); {
	case pid == patPID:
		f.psi.consume(p)
		return
	case f.psi.isPSI(pid):
		f.psi.sections[pid].add(p, func(section []byte) { f.rewritePMT(pid, section) })
	case f.keeps(pid):
		return
	}
	switch {
	case hasPCR(p): // the packet keeps only that
		const discontinuityAndPCR, pcrEnd = 0x90, 12
		p[1], p[3], p[4], p[5] = p[1]&0x1f, 0x20, payloadSize-1, p[5]&discontinuityAndPCR
		copy(p[pcrEnd:], stuffing)
	case len(f.pmts) > 0:
		f.pmts = f.pmts[copy(p, f.pmts):]
	default:
		copy(p, Null[:])
	}
}

// keeps reports whether a PID is known not to carry audio.
func (f *AudioFilter) keeps(pid uint16) bool {
	for _, p := range f.psi.programs {
		if i := slices.IndexFunc(p.streams, func(e pmtEntry) bool { return e.pid == pid }); i >= 0 {
			return !p.streams[i].mayBeAudio()
		}
	}
	return pid < firstProgramPID
}

// rewritePMT parses a section, and queues it without its audio if it is an intact PMT.
func (f *AudioFilter) rewritePMT(pid uint16, section []byte) {
	const pmtTable, minSize = 2, 16
	isCurrentPMT := len(section) >= minSize && section[0] == pmtTable && section[5]&1 != 0
	if !isCurrentPMT || !f.psi.sections[pid].isIntact(section) || len(f.pmts) > maxWaitingPMTs {
		return
	}
	f.psi.parseSection(pid, section)
	var p program
	p.parse(section[8 : len(section)-4])
	body := slices.Concat(p.pmt[:4], p.descriptors)
	for _, e := range slices.DeleteFunc(p.streams, pmtEntry.mayBeAudio) {
		body = binary.BigEndian.AppendUint16(append(body, e.streamType), 0xe000|e.pid)
		body = append(binary.BigEndian.AppendUint16(body, 0xf000|uint16(len(e.descriptors))), e.descriptors...)
	}
	if f.continuity == nil {
		f.continuity = map[uint16]byte{}
	}
	w := pidWriter{pid: pid, continuity: f.continuity[pid], version: section[5] >> 1}
	f.pmts = w.appendSection(f.pmts, pmtTable, binary.BigEndian.Uint16(section[3:]), body)
	f.continuity[pid] = w.continuity
}

// mayBeAudio is like isAudio, but includes unsupported codecs, and private data without a description.
func (e pmtEntry) mayBeAudio() bool {
	if e.format() != nil {
		return e.isAudio()
	}
	kind, _ := e.unsupportedCodec()
	return kind == media.Audio || e.streamType == 0x06 && len(e.descriptors) == 0
}
