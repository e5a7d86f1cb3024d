package tsrtp

import (
	"encoding/binary"
	"maps"
	"slices"

	"weir/splitter/internal/media/codec"
)

// A pidRemapper keeps the PIDs of a single program as they were before its first break. An ad or another encoder may
// use different ones, and players such as ffmpeg ignore the streams that appear on a new PID. It handles only tables
// that fill one TS packet at most, and gives up at any other.
type pidRemapper struct {
	isOff bool

	firstPMTPID  int         // before the first break; 0 until a PMT has arrived
	firstStreams []pmtStream // likewise
	pmtPID       int         // in the input; 0 until a PAT has arrived
	outputPIDs   map[int]int // by input PID; a permutation, which lists only the PIDs that change
	out          []byte
}

// A pmtStream is an entry of a PMT.
type pmtStream struct {
	pid    int
	format string // the stream_type, followed by the descriptors if only those name the codec
	offset int    // of elementary_PID in the section
}

// Table IDs (ISO 13818-1 table 2-31), and offsets in their sections.
const (
	patTable, pmtTable = 0, 2

	sectionBodyAt = 8
	crcSize       = 4
)

// remap returns ts with the original PIDs, and reports whether that may differ from ts. It does not modify ts, and the
// result is valid until the next call.
func (m *pidRemapper) remap(ts []byte, hasBreak bool) (out []byte, isCopy bool) {
	for i := 0; i+PacketSize <= len(ts) && !m.isOff; i += PacketSize {
		p := ts[i : i+PacketSize]
		pid := PID(p)
		if pid != 0 && pid != m.pmtPID && len(m.outputPIDs) == 0 || p[0] != SyncByte {
			continue
		}
		edited := [PacketSize]byte(p)
		m.remapPacket(edited[:], hasBreak && m.firstPMTPID != 0)
		if edited == [PacketSize]byte(p) {
			continue
		}
		if !isCopy {
			m.out = append(m.out[:0], ts...)
			ts, isCopy = m.out, true
		}
		copy(ts[i:], edited[:])
	}
	return ts, isCopy
}

// remapPacket edits one packet. Unless isFixed is true, it only learns the PIDs.
func (m *pidRemapper) remapPacket(p []byte, isFixed bool) {
	switch pid := PID(p); pid {
	case 0:
		if section := m.sectionIn(p, patTable); section != nil {
			m.remapPAT(section, isFixed)
		}
	case m.pmtPID:
		if section := m.sectionIn(p, pmtTable); section != nil {
			m.remapPMT(section, isFixed)
		}
		if isFixed {
			putPID(p[1:], m.firstPMTPID)
		}
	default:
		m.remapField(p[1:])
	}
}

// sectionIn returns the intact section of a table that starts in p, or nil. It gives up if one continues beyond p.
func (m *pidRemapper) sectionIn(p []byte, table byte) []byte {
	b := codec.TSPayload(p)
	if !codec.TSStartsUnit(p) || p[1]&0x80 != 0 || len(b) == 0 {
		return nil
	}
	if b = b[min(1+int(b[0]), len(b)):]; len(b) < 3 || b[0] != table {
		return nil
	}
	size := 3 + lengthAt(b[1:])
	if m.isOff = size > len(b); m.isOff || size < sectionBodyAt+4+crcSize || codec.SectionCRC(b[:size]) != 0 {
		return nil
	}
	return b[:size]
}

func (m *pidRemapper) remapPAT(section []byte, isFixed bool) {
	var field []byte
	for b := section[sectionBodyAt : len(section)-crcSize]; len(b) >= 4; b = b[4:] {
		if binary.BigEndian.Uint16(b) != 0 { // not the NIT
			m.isOff, field = m.isOff || field != nil, b[2:]
		}
	}
	if m.isOff = m.isOff || section[7] != 0; m.isOff || field == nil { // last_section_number
		return
	}
	if m.pmtPID = pidAt(field); isFixed {
		putPID(field, m.firstPMTPID)
		putCRC(section)
	}
}

func (m *pidRemapper) remapPMT(section []byte, isFixed bool) {
	streams := parsePMT(section)
	if !isFixed {
		m.firstPMTPID, m.firstStreams = m.pmtPID, streams
		return
	}
	m.assignPIDs(streams)
	m.remapField(section[sectionBodyAt:]) // PCR_PID
	for _, s := range streams {
		m.remapField(section[s.offset:])
	}
	putCRC(section)
}

// parsePMT returns the streams in a PMT section (ISO 13818-1 §2.4.4.8).
func parsePMT(section []byte) (streams []pmtStream) {
	const privateData = 6
	b := section[:len(section)-crcSize]
	for at := sectionBodyAt + 4 + lengthAt(b[sectionBodyAt+2:]); at+5 <= len(b); {
		s, end := pmtStream{pidAt(b[at+1:]), string(b[at : at+1]), at + 1}, min(at+5+lengthAt(b[at+3:]), len(b))
		if b[at] == privateData {
			s.format += string(b[at+5 : end])
		}
		streams, at = append(streams, s), end
	}
	return streams
}

// assignPIDs gives each stream the PID of an original stream with the same format, preferably its own.
func (m *pidRemapper) assignPIDs(streams []pmtStream) {
	to, isTaken := map[int]int{m.pmtPID: m.firstPMTPID}, map[int]bool{m.firstPMTPID: true}
	for _, needsSamePID := range []bool{true, false} {
		for _, s := range streams {
			i := slices.IndexFunc(m.firstStreams, func(first pmtStream) bool {
				return first.format == s.format && !isTaken[first.pid] && (first.pid == s.pid || !needsSamePID)
			})
			if _, isAssigned := to[s.pid]; i >= 0 && !isAssigned {
				to[s.pid], isTaken[m.firstStreams[i].pid] = m.firstStreams[i].pid, true
			}
		}
	}
	// Whatever else the input has on a PID that is now taken moves to one that has become free.
	for _, free := range slices.DeleteFunc(slices.Collect(maps.Keys(to)), func(pid int) bool { return isTaken[pid] }) {
		displaced := free
		for next, ok := to[displaced]; ok; next, ok = to[displaced] {
			displaced = next
		}
		to[displaced] = free
	}
	maps.DeleteFunc(to, func(in, out int) bool { return in == out })
	m.outputPIDs = to
}

// remapField changes the 13-bit PID at the start of b to its output PID.
func (m *pidRemapper) remapField(b []byte) {
	if pid, ok := m.outputPIDs[pidAt(b)]; ok {
		putPID(b, pid)
	}
}

func pidAt(b []byte) int       { return int(binary.BigEndian.Uint16(b) & 0x1fff) }
func lengthAt(b []byte) int    { return int(binary.BigEndian.Uint16(b) & 0x0fff) }
func putPID(b []byte, pid int) { b[0], b[1] = b[0]&0xe0|byte(pid>>8), byte(pid) }

func putCRC(section []byte) {
	end := len(section) - crcSize
	binary.BigEndian.PutUint32(section[end:], codec.SectionCRC(section[:end]))
}
