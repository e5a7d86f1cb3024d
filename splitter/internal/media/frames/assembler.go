package frames

import (
	"github.com/bluenviron/gortsplib/v4/pkg/format/rtpav1"
	"github.com/bluenviron/gortsplib/v4/pkg/format/rtpvp9"

	"weir/proxy/format/rtp"
)

// maxFrameSize bounds a video frame, in bytes. A source whose timestamps stand still never starts a new frame.
const maxFrameSize = 16 << 20

// A videoFrameAssembler builds one video frame at a time from RTP payloads, in the form of an MP4 sample.
type videoFrameAssembler struct {
	partialFrame
	codec   rtp.Codec
	sets    [][]byte // the latest parameter sets, from the SDP or in band
	scratch []byte
	av1     rtpav1.Decoder
	vp9     rtpvp9.Decoder

	nalCount      uint
	hasStartCodes bool // one of those NAL units had an Annex B start code
}

// A partialFrame is the state of the video frame that is being assembled. Its fields use "slice" for every codec: an
// H.264 or H.265 slice, an AV1 frame or tile group OBU, a frame of a VP9 superframe, or an MPEG-2 payload.
type partialFrame struct {
	data          []byte
	inFragment    bool // a fragmented unit is unfinished
	fragmentStart int  // the offset of an unfinished NAL unit in data
	buffered      int  // bytes given to the AV1 or VP9 decoder, overhead included
	vp9Ends       [maxSuperframe]int

	slices     int // complete ones
	inBandSets int // parameter sets

	key           bool
	recoveryPoint bool // the frame starts an intra refresh
	isIntra       bool // its first slice is an H.264 I slice
	isLeading     bool // it may refer to frames before the last keyframe (an open GOP)
	hasStart      bool // the first slice that arrived is known to be the frame's first

	afterLoss bool // packets were lost between the last frame's slices and this one's
	damaged   bool // a part of its slices was lost
}

// reset starts a new frame, and reuses the buffer.
func (a *videoFrameAssembler) reset() { a.partialFrame = partialFrame{data: a.data[:0]} }

// add appends the payload of an RTP packet.
func (a *videoFrameAssembler) add(pkt []byte) {
	switch p := rtp.Payload(pkt); {
	case len(p) == 0:
	case len(a.data) > maxFrameSize || a.buffered > maxFrameSize:
		a.damaged = true
	case a.codec == rtp.MPEG:
		a.addMPEG2(p)
	case a.codec == rtp.AV1:
		a.addAV1(p, rtp.Seq(pkt))
	case a.codec == rtp.VP9:
		a.addVP9(p, rtp.Seq(pkt))
	default:
		a.addNALs(p)
	}
}

// lose records a loss at the current position in the frame. If the frame has no slice yet, its data is discarded,
// because it may belong to a lost frame. Parameter sets in that data have already been saved.
func (a *videoFrameAssembler) lose() {
	if a.inFragment {
		a.damaged = a.damaged || a.codec == rtp.AV1 || a.codec == rtp.VP9 || a.isSlice(a.data[a.fragmentStart+4:])
		a.data, a.inFragment = a.data[:a.fragmentStart], false
	}
	a.av1, a.vp9 = rtpav1.Decoder{}, rtpvp9.Decoder{}
	if a.slices > 0 {
		a.damaged = true
	} else {
		a.afterLoss, a.recoveryPoint, a.data = true, false, a.data[:0]
	}
}
