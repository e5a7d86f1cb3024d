package mpegts

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/media/codec"
)

// A KeyframeGate withholds the PAT and PMT until the first keyframe, so that players start at a decodable point. Other
// packets pass through. If Program is set, it also reduces an MPTS to that program. It is not safe for concurrent use.
type KeyframeGate struct {
	Program int // program number to keep; 0 keeps all

	psi             psiParser
	since           time.Time         // arrival of the first packet
	pmtAt           time.Time         // arrival of the first PMT
	open            bool              // the PSI is no longer withheld
	hasVideo        bool              // a packet of a listed stream other than audio has arrived
	held            map[uint16][]byte // packets of the newest PSI tables, by PID
	heldSize        int               // bytes ever added to held
	programPIDs     map[uint16]bool   // the PIDs of Program
	emmPIDs         []uint16          // listed in the CAT; a descrambler needs them for any program
	pat             pidWriter         // writes the single-program PAT
	out             []byte
	previousHadSets bool // Mark's previous frame had parameter sets but no random access flag
}

// keyframeTimeout is how long a KeyframeGate waits for a keyframe. Some streams never signal one.
const keyframeTimeout = 5 * time.Second

// emptyVideoTimeout replaces keyframeTimeout while the listed video has no packets, as on some radio channels.
const emptyVideoTimeout = time.Second

// maxHeld is how many bytes of PSI a KeyframeGate withholds before it opens without a keyframe.
const maxHeld = 1 << 20

// Filter returns the packets of ts that pass. The result is valid until the next call. An error means that the stream
// has no such Program.
func (e *KeyframeGate) Filter(ts []byte, now time.Time) ([]byte, error) {
	if e.open && e.Program == 0 {
		return ts, nil
	}
	if e.since.IsZero() {
		e.since = now
	}
	e.out = e.out[:0]
	for ; len(ts) >= packetSize; ts = ts[packetSize:] {
		if err := e.filterPacket(ts[:packetSize]); err != nil {
			return nil, err
		}
	}
	if e.pmtAt.IsZero() && e.psi.hasPMT() {
		e.pmtAt = now
	}
	isEmpty := !e.hasVideo && !e.pmtAt.IsZero() && now.Sub(e.pmtAt) > emptyVideoTimeout
	if !e.open && (isEmpty || now.Sub(e.since) > keyframeTimeout) {
		e.release()
	}
	return e.out, nil
}

// HasProgram reports whether Program has been found in the PAT.
func (e *KeyframeGate) HasProgram() bool { return len(e.programPIDs) > 0 }

func (e *KeyframeGate) filterPacket(p []byte) error {
	pid, begins, data := pidOf(p), codec.TSStartsUnit(p), codec.TSPayload(p)
	if e.psi.isPSI(pid) {
		if e.psi.consume(p) && e.Program != 0 {
			if err := e.selectProgram(); err != nil {
				return err
			}
		}
		if pid == patPID && e.Program != 0 {
			if !begins || len(e.programPIDs) == 0 {
				return nil
			}
			p = e.singleProgramPAT()
		} else if e.Program != 0 && !e.programPIDs[pid] {
			return nil
		}
		e.passPSI(pid, p)
		return nil
	}
	if e.Program != 0 && pid >= firstProgramPID && !e.programPIDs[pid] && !slices.Contains(e.emmPIDs, pid) {
		return nil
	}
	if pid == catPID && begins {
		e.readCAT(data)
	}
	if isScrambled := p[3]&0x80 != 0; isScrambled && !e.open && e.hasOnlyProgram() {
		e.release() // its keyframes cannot be found
	}
	if !e.open && !e.hasVideo {
		e.hasVideo = slices.ContainsFunc(e.psi.programs, func(x *program) bool {
			return slices.ContainsFunc(x.streams, func(s pmtEntry) bool { return s.pid == pid && !s.isAudio() })
		})
	}
	if !e.open && begins && (rtp.MP2T.IsKey(p) || hasParameterSets(data)) {
		if !e.psi.hasPMT() {
			return nil // without a PMT it would be a false start point
		}
		e.release()
	}
	e.out = append(e.out, p...)
	return nil
}

const (
	catPID = 1 // the conditional access table
	// firstProgramPID is the lowest PID that programs use. Lower PIDs carry tables about the whole stream.
	firstProgramPID = 0x20
)

// readCAT collects the EMM PIDs from the payload in which a CAT starts (§2.4.4.6). One packet has room for 29.
func (e *KeyframeGate) readCAT(b []byte) {
	if len(b) == 0 || len(b) < 13+int(b[0]) || b[1+int(b[0])] != 1 {
		return
	}
	b = b[1+int(b[0]):]
	end := 3 + int(binary.BigEndian.Uint16(b[1:])&0xfff) - 4 // before the CRC
	e.emmPIDs = caPIDs(b[8:min(max(end, 8), len(b))])
}

// caPIDs returns the PIDs of the CA_descriptors in a descriptor loop (§2.6.16): ECMs in a PMT, and EMMs in the CAT.
func caPIDs(b []byte) (pids []uint16) {
	for ; len(b) >= 6; b = b[min(len(b), 2+int(b[1])):] {
		if b[0] == 9 && b[1] >= 4 {
			pids = append(pids, binary.BigEndian.Uint16(b[4:])&0x1fff)
		}
	}
	return pids
}

// program returns the PAT entry of Program, or nil.
func (e *KeyframeGate) program() *program {
	for _, p := range e.psi.programs {
		if int(p.number) == e.Program {
			return p
		}
	}
	return nil
}

// hasOnlyProgram reports whether a single program passes, and its PMT has arrived.
func (e *KeyframeGate) hasOnlyProgram() bool {
	if p := e.program(); p != nil {
		return p.streams != nil
	}
	return len(e.psi.programs) == 1 && e.psi.hasPMT()
}

// selectProgram collects the PMT, PCR, elementary and ECM PIDs of Program.
func (e *KeyframeGate) selectProgram() error {
	p := e.program()
	if p == nil {
		var numbers []uint16
		for _, p := range e.psi.programs {
			numbers = append(numbers, p.number)
		}
		e.programPIDs = nil
		return fmt.Errorf("the transport stream has no program %d: it has %v", e.Program, numbers)
	}
	pids := append(caPIDs(p.descriptors), p.pmtPID, p.pcrPID)
	for _, x := range p.streams {
		pids = append(append(pids, x.pid), caPIDs(x.descriptors)...)
	}
	e.programPIDs = map[uint16]bool{}
	for _, pid := range pids {
		e.programPIDs[pid] = true
	}
	return nil
}

// singleProgramPAT returns a PAT packet that lists only Program. It has the transport_stream_id of the original, to
// which the SDT and EIT refer, and its version, without which receivers would ignore a change.
func (e *KeyframeGate) singleProgramPAT() []byte {
	body := binary.BigEndian.AppendUint16(nil, uint16(e.Program))
	e.pat.version = e.psi.patVersion
	return e.pat.appendSection(nil, 0, e.psi.streamID, binary.BigEndian.AppendUint16(body, 0xe000|e.program().pmtPID))
}

// passPSI outputs a PAT or PMT packet, or withholds it while the filter is still waiting for the first keyframe.
func (e *KeyframeGate) passPSI(pid uint16, p []byte) {
	if e.open {
		e.out = append(e.out, p...)
		return
	}
	if e.held == nil {
		e.held = map[uint16][]byte{}
	}
	if e.psi.startsTable(p) {
		e.held[pid] = e.held[pid][:0]
	}
	e.held[pid] = append(e.held[pid], p...)
	if e.heldSize += len(p); e.heldSize > maxHeld || e.isAudioOnly() {
		e.release()
	}
}

// isAudioOnly reports whether all relevant PMTs have arrived and none lists video.
func (e *KeyframeGate) isAudioOnly() bool {
	for _, p := range e.psi.programs {
		if (e.Program == 0 || int(p.number) == e.Program) &&
			(p.streams == nil || slices.ContainsFunc(p.streams, pmtEntry.isAnyVideo)) {
			return false
		}
	}
	return len(e.psi.programs) > 0
}

// isAnyVideo reports whether the stream is video, including codecs that the demuxer does not support.
func (e pmtEntry) isAnyVideo() bool {
	return bytes.IndexByte([]byte{0x01, 0x02, 0x10, 0x1b, 0x1f, 0x20, 0x21, 0x24, 0x33, 0x42, 0xd1, 0xea},
		e.streamType) >= 0 || e.isVideo()
}

// release ends the wait for the first keyframe and outputs the withheld PAT and PMTs.
func (e *KeyframeGate) release() {
	e.open = true
	e.out = append(e.out, e.held[patPID]...)
	for _, p := range e.psi.programs {
		e.out = append(e.out, e.held[p.pmtPID]...)
		delete(e.held, p.pmtPID) // programs may share it
	}
	e.held = nil
}

// hasParameterSets reports whether the start of a video PES packet has parameter sets or an MPEG-2 sequence header.
// Most streams send these only before keyframes.
func hasParameterSets(unit []byte) bool {
	if len(unit) < 4 || unit[3]>>4 != 0xe {
		return false
	}
	_, data := parsePES(unit)
	for {
		i := bytes.Index(data, startCode)
		if i < 0 || i+3 >= len(data) {
			return false
		}
		switch data = data[i+3:]; data[0] {
		case 0x27, 0x47, 0x67, 0x40, 0xb3: // H.264 SPS, H.265 VPS, MPEG-2 sequence header
			return true
		case 0x00: // MPEG-2 picture header
			return false
		}
	}
}

// MarkRandomAccess sets random_access_indicator in a TS packet that starts a frame with parameter sets, if it has an
// adaptation field. Players and outputs rely on that flag. A frame is not marked if the previous one also had parameter
// sets, because they then do not indicate keyframes.
func (e *KeyframeGate) MarkRandomAccess(p []byte) {
	if p[1]&0x40 == 0 || p[3]&0x30 != 0x30 || p[4] == 0 {
		return
	}
	data := codec.TSPayload(p)
	if len(data) < 4 || data[3]>>4 != 0xe || !bytes.HasPrefix(data, startCode) {
		return
	}
	before := e.previousHadSets
	if e.previousHadSets = p[5]&0x40 == 0 && hasParameterSets(data); e.previousHadSets && !before {
		p[5] |= 0x40
	}
}
