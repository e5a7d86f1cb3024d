package codec

import "github.com/bluenviron/mediacommon/v2/pkg/codecs/ac3"

// AC3HeaderLen is the number of bytes that ParseAC3 needs.
const AC3HeaderLen = 12

// An AC3Header describes a syncframe of AC-3 or E-AC-3 (ATSC A/52 §5.3, §E1.2).
type AC3Header struct {
	Size, Rate, Samples int // in bytes, Hz and samples per channel

	Fscod, Bsid, Bsmod, Acmod, Lfeon, Frmsizecod byte

	IsDependent bool   // the frame adds channels to the independent substream before it
	Substream   byte   // of the independent or the dependent substreams
	Chanmap     uint16 // the channels of a dependent substream, if it names them
}

// ParseAC3 parses the header of the syncframe at the start of b.
func ParseAC3(b []byte) (h AC3Header, ok bool) {
	if len(b) < 7 || b[0] != 0x0b || b[1] != 0x77 || b[5]>>3 > 16 {
		return h, false
	}
	if h.Bsid = b[5] >> 3; h.IsEnhanced() {
		return h, h.readEnhanced(&BitReader{Data: b, Pos: 16})
	}
	var sync ac3.SyncInfo
	var bsi ac3.BSI
	if sync.Unmarshal(b) != nil || bsi.Unmarshal([]byte{8<<3 | b[5]&7, b[6]}) != nil { // it accepts only bsid 8
		return h, false
	}
	h.Size, h.Rate, h.Samples = sync.FrameSize(), sync.SampleRate()>>(max(h.Bsid, 8)-8), 1536
	if h.Fscod, h.Frmsizecod, h.Bsmod, h.Acmod = sync.Fscod, sync.Frmsizecod, bsi.Bsmod, bsi.Acmod; bsi.LfeOn {
		h.Lfeon = 1
	}
	return h, true
}

func (h *AC3Header) readEnhanced(r *BitReader) (ok bool) {
	streamType := r.Read(2)
	h.IsDependent, h.Substream, h.Size, h.Fscod = streamType == 1, byte(r.Read(3)), 2*r.Read(11)+2, byte(r.Read(2))
	rates := [...]int{48000, 44100, 32000, 0}
	if code := r.Read(2); h.Fscod == 3 {
		h.Rate, h.Samples = rates[code]/2, 1536
	} else {
		h.Rate, h.Samples = rates[h.Fscod], 256*[...]int{1, 2, 3, 6}[code]
	}
	h.Acmod, h.Lfeon = byte(r.Read(3)), byte(r.Read(1))
	if r.Pos += 10; r.Flag() { // after bsid and dialnorm, compre
		r.Pos += 8
	}
	if h.IsDependent && h.Acmod != 0 && r.Flag() {
		h.Chanmap = uint16(r.Read(16))
	}
	return streamType != 3 && h.Rate > 0 && h.Size >= AC3HeaderLen
}

// IsEnhanced reports whether the frame is E-AC-3.
func (h *AC3Header) IsEnhanced() bool { return h.Bsid > 10 }

// IsPrimary reports whether the frame belongs to the first independent substream. The frames of other substreams follow
// it, and cover the same time.
func (h *AC3Header) IsPrimary() bool { return !h.IsDependent && h.Substream == 0 }

// Channels returns the number of channels in the frame.
func (h *AC3Header) Channels() int { return [...]int{2, 1, 2, 3, 3, 4, 4, 5}[h.Acmod] + int(h.Lfeon) }
