package mpegts

import (
	"encoding/binary"
	"slices"
)

// A psiParser reassembles and parses the PAT and the PMTs (§2.4.4).
type psiParser struct {
	pmtPIDs   []uint16              // in PAT order
	numbers   []uint16              // program numbers, in the same order
	pcrPIDs   map[uint16]uint16     // by PMT PID
	programs  map[uint16][]pmtEntry // streams by PMT PID, for the PMTs seen so far
	pmtCounts map[uint16]int        // times that each PMT has arrived since the PAT changed
	present   []uint16              // pmtPIDs without the programs known to be absent
	sections  map[uint16][]byte     // incomplete sections by PID
}

// A pmtEntry is one elementary stream in a PMT.
type pmtEntry struct {
	pid         uint16
	streamType  byte
	descriptors []byte
}

// consume handles the payload of a TS packet, and reports whether it completed a PAT or PMT with new content.
func (t *psiParser) consume(pid uint16, begins bool, data []byte) (changed bool) {
	if pid != patPID && !slices.Contains(t.pmtPIDs, pid) {
		return false
	}
	if t.sections == nil {
		t.sections, t.programs, t.pcrPIDs = map[uint16][]byte{}, map[uint16][]pmtEntry{}, map[uint16]uint16{}
	}
	if begins {
		if len(data) == 0 || int(data[0]) >= len(data) {
			return false
		}
		t.sections[pid] = append(t.sections[pid][:0], data[1+data[0]:]...)
	} else if len(t.sections[pid]) > 0 {
		t.sections[pid] = append(t.sections[pid], data...)
	}
	b := t.sections[pid]
	if len(b) < 3 {
		return false
	}
	n := 3 + int(binary.BigEndian.Uint16(b[1:])&0xfff)
	if len(b) < n {
		return false
	}
	t.sections[pid] = b[:0]
	if n < 12 || crc32MPEG(b[:n]) != 0 || b[5]&1 == 0 { // damaged, or not yet current
		return false
	}
	id, body := b[0], b[8:n-4]
	switch {
	case id == 0 && pid == patPID:
		return t.parsePAT(body)
	case id == 2 && pid != patPID:
		return t.parsePMT(pid, body)
	}
	return false
}

// maxPrograms is how many programs of a PAT are tracked. A valid section lists at most 253.
const maxPrograms = 256

// parsePAT parses the body of a PAT and reports whether it has changed.
func (t *psiParser) parsePAT(b []byte) (changed bool) {
	var order, numbers []uint16
	for ; len(b) >= 4 && len(order) < maxPrograms; b = b[4:] {
		if b[0]|b[1] != 0 { // program 0 is the NIT
			order, numbers = append(order, binary.BigEndian.Uint16(b[2:])&0x1fff),
				append(numbers, binary.BigEndian.Uint16(b))
		}
	}
	changed = !slices.Equal(order, t.pmtPIDs) || !slices.Equal(numbers, t.numbers)
	if t.pmtPIDs, t.numbers = order, numbers; changed {
		t.pmtCounts, t.present = map[uint16]int{}, slices.Clone(order)
		for pid := range t.sections {
			if pid != patPID && !slices.Contains(order, pid) {
				delete(t.sections, pid)
				delete(t.programs, pid)
				delete(t.pcrPIDs, pid)
			}
		}
	}
	return changed
}

// parsePMT parses the body of a PMT, and reports whether the known programs or their streams have changed.
func (t *psiParser) parsePMT(pid uint16, b []byte) (changed bool) {
	if len(b) < 4 {
		return false
	}
	t.pcrPIDs[pid] = binary.BigEndian.Uint16(b) & 0x1fff
	b = b[min(len(b), 4+int(binary.BigEndian.Uint16(b[2:])&0xfff)):]
	all := []pmtEntry{}
	for len(b) >= 5 {
		n := 5 + int(binary.BigEndian.Uint16(b[3:])&0xfff)
		if n > len(b) {
			break
		}
		all = append(all, pmtEntry{binary.BigEndian.Uint16(b[1:]) & 0x1fff, b[0], slices.Clone(b[5:n])})
		b = b[n:]
	}
	same := func(a, b pmtEntry) bool {
		return a.pid == b.pid && a.streamType == b.streamType && slices.Equal(a.descriptors, b.descriptors)
	}
	changed = t.programs[pid] == nil || !slices.EqualFunc(all, t.programs[pid], same)
	t.programs[pid] = all
	return t.notePMT(pid) || changed
}

// notePMT counts a received PMT. Once the same PMT has arrived three times, it drops the programs whose PMT has never
// arrived, and reports whether there were any. Some tuners pass only one program but keep the full PAT.
func (t *psiParser) notePMT(pid uint16) (changed bool) {
	if t.pmtCounts[pid]++; t.pmtCounts[pid] != 3 {
		return false
	}
	n := len(t.present)
	t.present = slices.DeleteFunc(t.present, func(pid uint16) bool { return t.pmtCounts[pid] == 0 })
	return len(t.present) < n
}

// selected returns the streams of the first program with video, or else of the first program. It returns nil until
// enough PMTs have arrived to decide.
func (t *psiParser) selected() []pmtEntry {
	for _, pid := range t.present {
		all := t.programs[pid]
		if all == nil {
			return nil
		}
		if slices.ContainsFunc(all, pmtEntry.isVideo) {
			return all
		}
	}
	if len(t.present) == 0 {
		return nil
	}
	return t.programs[t.present[0]]
}

// find parses the PSI in ts until a program can be selected, and returns the PSI packets up to there, or nil.
func (t *psiParser) find(ts []byte) (packets []byte) {
	for ; len(ts) >= packetSize; ts = ts[packetSize:] {
		pid := uint16(ts[1]&0x1f)<<8 | uint16(ts[2])
		if pid != patPID && !slices.Contains(t.pmtPIDs, pid) {
			continue
		}
		packets = append(packets, ts[:packetSize]...)
		if t.consume(pid, ts[1]&0x40 != 0, payloadOf(ts[:packetSize])); t.selected() != nil {
			return packets
		}
	}
	return nil
}

// format returns the stream's format from its stream_type, or from its descriptors if it is private data. It returns
// nil if the format is unsupported.
func (e *pmtEntry) format() *streamFormat {
	switch e.streamType {
	case 0x1b:
		return h264Format
	case 0x24:
		return h265Format
	case 0x0f:
		return adtsFormat
	case 0x11:
		return latmFormat
	case 0x03, 0x04:
		return mpegAudioFormat
	case 0x81:
		return ac3Format
	case 0x06:
		return e.privateFormat()
	}
	return nil
}

func (e *pmtEntry) privateFormat() *streamFormat {
	for b := e.descriptors; len(b) >= 2; b = b[min(len(b), 2+int(b[1])):] {
		name := ""
		if b[0] == 5 {
			name = string(b[2:min(len(b), 6)])
		}
		switch {
		case b[0] == 0x6a, name == "AC-3":
			return ac3Format
		case name == "Opus":
			return opusFormat
		case name == "HEVC":
			return h265Format
		}
	}
	return nil
}

// HasAudio reports whether a PMT in ts lists an audio stream.
func HasAudio(ts []byte) bool {
	var t psiParser
	for ; len(ts) >= packetSize; ts = ts[packetSize:] {
		t.consume(uint16(ts[1]&0x1f)<<8|uint16(ts[2]), ts[1]&0x40 != 0, payloadOf(ts[:packetSize]))
	}
	for _, all := range t.programs {
		if slices.ContainsFunc(all, pmtEntry.isAudio) {
			return true
		}
	}
	return false
}

func (e pmtEntry) isAudio() bool {
	v := e.format()
	return v != nil && v.media == "audio" || e.streamType == 0x87 // E-AC-3
}

func (e pmtEntry) isVideo() bool {
	v := e.format()
	return v != nil && v.media == "video"
}
