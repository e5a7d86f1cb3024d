package frames

import "bytes"

// addMPEG2 appends an MPEG video payload (RFC 2250 §3.4). It reads the picture type from the picture header, because
// ffmpeg's RTP header is wrong for pictures that fit in one packet.
func (a *videoFrameAssembler) addMPEG2(p []byte) {
	const (
		more                   = 4             // T bit, in byte 0: an MPEG-2 extension header follows
		backward               = 3             // picture type of a B-frame
		picture, sequence, gop = 0, 0xb3, 0xb8 // start codes
	)
	header := 4
	if p[0]&more != 0 {
		header = 8
	}
	if len(p) <= header {
		return
	}
	p = p[header:]
	if a.slices++; a.slices == 1 {
		if i := bytes.Index(p, []byte{0, 0, 1, picture}); i >= 0 && i+5 < len(p) {
			a.isLeading = p[i+5]>>3&7 == backward
		}
		a.hasStart = len(p) > 3 && bytes.HasPrefix(p, startCode) && (p[3] == picture || p[3] == sequence || p[3] == gop)
	}
	a.key = a.key || bytes.HasPrefix(p, []byte{0, 0, 1, sequence})
	a.data = append(a.data, p...)
}
