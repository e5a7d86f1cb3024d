package mpegts

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"maps"
	"slices"

	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
)

// A psiParser reassembles and parses the PAT and the PMTs (§2.4.4).
type psiParser struct {
	programs []*program                // in PAT order
	pat      [][]byte                  // the bodies of the PAT's sections, by section_number
	sections map[uint16]*sectionBuffer // by PID

	streamID   uint16 // transport_stream_id of the last PAT
	patVersion byte   // its version_number
}

// A program is an entry of the PAT, with the content of its PMT.
type program struct {
	number, pmtPID uint16

	pcrPID      uint16
	descriptors []byte
	streams     []pmtEntry // nil until the PMT has arrived

	pmt        []byte // the body of the last PMT section
	pmtCount   int    // times that it has arrived since the PAT changed
	isNumbered bool   // a PMT has had this program's number
	isAbsent   bool   // the stream does not carry the program
}

// A sectionBuffer reassembles the sections of one PID.
type sectionBuffer struct {
	partial    []byte // an incomplete section
	lastBadCRC []byte // the last section that had a wrong CRC
}

// A pmtEntry is one elementary stream in a PMT.
type pmtEntry struct {
	pid         uint16
	streamType  byte
	descriptors []byte
}

// isPSI reports whether a PID carries the PAT or a PMT.
func (t *psiParser) isPSI(pid uint16) bool { return pid == patPID || t.sections[pid] != nil }

// consume handles a TS packet, and reports whether it completed a PAT or PMT with new content.
func (t *psiParser) consume(p []byte) (changed bool) {
	pid := pidOf(p)
	if !t.isPSI(pid) {
		return false
	}
	if t.sections == nil {
		t.sections = map[uint16]*sectionBuffer{patPID: {}}
	}
	t.sections[pid].add(p, func(section []byte) { changed = t.parseSection(pid, section) || changed })
	return changed
}

func (t *psiParser) parseSection(pid uint16, section []byte) (changed bool) {
	isCurrent := len(section) >= 12 && section[5]&1 != 0
	if !isCurrent || !t.sections[pid].isIntact(section) {
		return false
	}
	switch body := section[8 : len(section)-4]; {
	case section[0] == 0 && pid == patPID:
		t.streamID, t.patVersion = binary.BigEndian.Uint16(section[3:]), section[5]>>1&0x1f
		return t.parsePAT(int(section[6]), int(section[7]), body)
	case section[0] == 2 && pid != patPID:
		return t.parsePMT(pid, binary.BigEndian.Uint16(section[3:]), body)
	}
	return false
}

// add calls handle with each section that a TS packet completes. A packet may end one section and hold several more.
func (s *sectionBuffer) add(p []byte, handle func(section []byte)) {
	data, next := codec.TSPayload(p), []byte(nil)
	if len(data) == 0 {
		return
	}
	if codec.TSStartsUnit(p) {
		pointer := min(1+int(data[0]), len(data))
		data, next = data[1:pointer], data[pointer:]
	}
	if len(s.partial) > 0 {
		s.split(append(s.partial, data...), handle)
	}
	if codec.TSStartsUnit(p) {
		s.split(next, handle)
	}
}

// split handles the complete sections in b, and keeps an incomplete one for the next packet.
func (s *sectionBuffer) split(b []byte, handle func(section []byte)) {
	for len(b) >= 3 && b[0] != 0xff {
		n := 3 + int(binary.BigEndian.Uint16(b[1:])&0xfff)
		if n > len(b) {
			break
		}
		handle(b[:n])
		b = b[n:]
	}
	if len(b) > 0 && b[0] == 0xff { // stuffing
		b = nil
	}
	s.partial = append(s.partial[:0], b...)
}

// isIntact checks a section's CRC. A wrong one that repeats is the muxer's fault, and not damage.
func (s *sectionBuffer) isIntact(section []byte) bool {
	if codec.SectionCRC(section) == 0 || bytes.Equal(section, s.lastBadCRC) {
		return true
	}
	s.lastBadCRC = bytes.Clone(section)
	return false
}

// maxPrograms is how many programs of a PAT are tracked.
const maxPrograms = 256

// parsePAT parses the body of a PAT section, and reports whether the PAT is complete and has changed.
func (t *psiParser) parsePAT(number, last int, body []byte) (changed bool) {
	if last = max(last, number); len(t.pat) != last+1 {
		t.pat = make([][]byte, last+1)
	}
	if t.pat[number] != nil && bytes.Equal(t.pat[number], body) {
		return false
	}
	t.pat[number] = bytes.Clone(body)
	if slices.ContainsFunc(t.pat, func(b []byte) bool { return b == nil }) {
		return false
	}
	old, buffers := t.programs, t.sections
	t.programs, t.sections = nil, map[uint16]*sectionBuffer{patPID: buffers[patPID]}
	var entries []byte
	for _, b := range t.pat { // a few bytes can change a PAT of a megabyte, so only its start is read
		entries = append(entries, b[:min(len(b), 4*maxPrograms-len(entries))]...)
	}
	for b := entries; len(b) >= 4; b = b[4:] {
		p := &program{number: binary.BigEndian.Uint16(b), pmtPID: binary.BigEndian.Uint16(b[2:]) & 0x1fff}
		if p.number == 0 { // the NIT
			continue
		}
		i := slices.IndexFunc(old, func(o *program) bool { return o.number == p.number && o.pmtPID == p.pmtPID })
		if i >= 0 {
			p = old[i]
			p.pmtCount, p.isAbsent = 0, false
		}
		t.programs, t.sections[p.pmtPID] = append(t.programs, p), cmp.Or(buffers[p.pmtPID], &sectionBuffer{})
	}
	return true
}

// programsOn returns the programs whose PMT is on a PID. Some satellite operators use one PID for all.
func (t *psiParser) programsOn(pid uint16) []*program {
	return slices.DeleteFunc(slices.Clone(t.programs), func(p *program) bool { return p.pmtPID != pid })
}

// parsePMT parses the body of a PMT section, and reports whether the known programs or their streams have changed. Some
// muxers get the program number wrong, so a PMT with any number counts until one with the right number arrives.
func (t *psiParser) parsePMT(pid, number uint16, body []byte) (changed bool) {
	all := t.programsOn(pid)
	i := slices.IndexFunc(all, func(p *program) bool { return p.number == number })
	if len(body) < 4 || i < 0 && (len(all) != 1 || all[0].isNumbered) {
		return false
	}
	p := all[max(i, 0)]
	if p.isNumbered = i >= 0; !bytes.Equal(p.pmt, body) {
		p.parse(bytes.Clone(body))
		changed = true
	}
	if p.pmtCount++; p.pmtCount == 3 {
		return t.markAbsent() || changed
	}
	return changed
}

// parse sets the program's fields from the body of a PMT section, which it keeps.
func (p *program) parse(b []byte) {
	n := min(len(b), 4+int(binary.BigEndian.Uint16(b[2:])&0xfff))
	p.pmt, p.pcrPID, p.descriptors, p.streams = b, binary.BigEndian.Uint16(b)&0x1fff, b[4:n], []pmtEntry{}
	isBluRay := (&pmtEntry{descriptors: p.descriptors}).hasDescriptor(registrationTag, "HDMV")
	for b = b[n:]; len(b) >= 5; b = b[n:] {
		n = min(len(b), 5+int(binary.BigEndian.Uint16(b[3:])&0xfff))
		e := pmtEntry{binary.BigEndian.Uint16(b[1:]) & 0x1fff, b[0], b[5:n]}
		if isBluRay && e.streamType == scte35StreamType { // there it is DTS-HD Master Audio
			e.streamType = dtsHDStreamType
		}
		p.streams = append(p.streams, e)
	}
}

// markAbsent gives up on the programs whose PMT has not arrived, and reports whether there were any. Some tuners pass
// only one program but keep the full PAT.
func (t *psiParser) markAbsent() (changed bool) {
	for _, p := range t.programs {
		if p.pmtCount == 0 && !p.isAbsent {
			p.isAbsent, changed = true, true
		}
	}
	return changed
}

// selected returns the streams of the first program with video, or else of the first program. It returns nil until
// enough PMTs have arrived to decide.
func (t *psiParser) selected() (first []pmtEntry) {
	for _, p := range t.programs {
		switch {
		case p.isAbsent:
		case p.streams == nil, slices.ContainsFunc(p.streams, pmtEntry.isVideo):
			return p.streams
		case len(first) == 0:
			first = p.streams
		}
	}
	return first
}

// startsTable reports whether a PSI packet starts with a section that makes all earlier ones on its PID obsolete.
func (t *psiParser) startsTable(p []byte) bool {
	b := codec.TSPayload(p)
	if !codec.TSStartsUnit(p) || len(b) < 8 || b[0] != 0 || b[7] != 0 { // pointer_field, section_number
		return false
	}
	all := t.programsOn(pidOf(p))
	return len(all) == 0 ||
		len(all) == 1 && b[1] == 2 && (!all[0].isNumbered || all[0].number == binary.BigEndian.Uint16(b[4:]))
}

// hasPMT reports whether any PMT has arrived.
func (t *psiParser) hasPMT() bool {
	return slices.ContainsFunc(t.programs, func(p *program) bool { return p.streams != nil })
}

// find parses the PSI in consecutive pieces of a stored stream until a program can be selected, and returns the PSI
// packets up to there. It returns nil if there is no PMT.
func (t *psiParser) find(pieces ...[]byte) (packets []byte) {
	for _, ts := range slices.Concat(pieces, pieces) { // the only PMT may precede the PAT
		for ; len(ts) >= packetSize; ts = ts[packetSize:] {
			if p := ts[:packetSize]; p[0] == 0x47 && t.isPSI(pidOf(p)) {
				if packets = append(packets, p...); t.consume(p) && t.selected() != nil {
					return packets
				}
			}
		}
	}
	if t.markAbsent(); t.selected() == nil {
		return nil
	}
	return packets
}

// guess makes up a program for a stored stream without a PMT, from the PES packets that it has.
func (t *psiParser) guess(pieces ...[]byte) {
	all := map[uint16]pmtEntry{}
	for _, ts := range pieces {
		for ; len(ts) >= packetSize; ts = ts[packetSize:] {
			p := ts[:packetSize]
			pes := codec.TSPayload(p)
			if !codec.TSStartsUnit(p) || p[3]&0xc0 != 0 || len(pes) < 4 || !bytes.HasPrefix(pes, startCode) {
				continue
			}
			if kind := sniffVideo(p); kind != 0 {
				all[pidOf(p)] = pmtEntry{pid: pidOf(p), streamType: kind}
			} else if pes[3]>>5 == 6 { // an audio stream_id
				all[pidOf(p)] = pmtEntry{pid: pidOf(p), streamType: unlabeledStreamType}
			}
		}
	}
	byPID := func(a, b pmtEntry) int { return cmp.Compare(a.pid, b.pid) }
	t.programs = []*program{{streams: slices.SortedFunc(maps.Values(all), byPID)}}
}

// correctVideoType reports whether a TS packet starts H.264 or H.265 video in a stream that the PMT lists as something
// else. It then corrects the stream's type.
func (t *psiParser) correctVideoType(p []byte) (changed bool) {
	found := pmtEntry{pid: pidOf(p), streamType: sniffVideo(p)}
	if found.streamType == 0 {
		return false
	}
	for _, x := range t.programs {
		for i, e := range x.streams {
			if e.pid == found.pid && e.format() != found.format() && !e.isUndecodable() {
				x.streams[i].streamType, changed = found.streamType, true
			}
		}
	}
	return changed
}

// isUndecodable reports whether the stream extends another video stream, as SVC and MVC do, or is encrypted with
// SAMPLE-AES. Either looks like plain video, but cannot be decoded as such.
func (e pmtEntry) isUndecodable() bool {
	return e.streamType >= 0x1f && e.streamType <= 0x2b && e.streamType != 0x24 || e.streamType == 0xdb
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
	case 0x87, 0x84:
		return eac3Format
	case unlabeledStreamType:
		return unlabeledFormat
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
		case b[0] == dvbAC3Tag, name == "AC-3":
			return ac3Format
		case b[0] == dvbEAC3Tag, name == "EAC3":
			return eac3Format
		case b[0] == dvbAACTag:
			return adtsFormat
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
		t.consume(ts[:packetSize])
	}
	return slices.ContainsFunc(t.programs, func(p *program) bool {
		return slices.ContainsFunc(p.streams, pmtEntry.isAudio)
	})
}

func (e pmtEntry) isAudio() bool {
	v := e.format()
	return v != nil && v.Kind == media.Audio
}

func (e pmtEntry) isVideo() bool {
	v := e.format()
	return v != nil && v.Kind == media.Video
}
