// Package filmtest makes films for tests, whose pictures and sounds say which ones they are. No decoder can show them.
package vodtest

import (
	"bytes"
	"context"
	"encoding/binary"

	"weir/splitter/mp4"
)

// What a film has. Pictures are shown one later than they are decoded, as if there were B-frames.
const (
	VideoFrameRate = 25 // per second, of which the first one is a key frame
	AudioFrameRate = 50 // per second
)

const (
	videoTimescale = 12800
	audioTimescale = 48000
	keyframeSize   = 3000 // bytes: that takes several packets
	frameSize      = 200
)

// File is a film that lasts for so many seconds, as a fragmented MP4 with H.264 and Opus.
func FragmentedMP4(seconds int) []byte {
	tracks := []mp4.TrackInfo{
		{Codec: "avc1.42C01E", Rate: videoTimescale, Width: 96, Height: 64, Entry: videoEntry()},
		{Codec: "Opus", Rate: audioTimescale, Channels: 2, Entry: audioEntry()},
	}
	b := bytes.Clone(mp4.NewInitSegment(tracks).Bytes)
	for s := range seconds {
		var c mp4.FragmentBuilder
		c.StartTrack(1, int64(s*videoTimescale))
		for i := range VideoFrameRate {
			c.Add(videoSample(s*VideoFrameRate+i), videoTimescale/VideoFrameRate, videoTimescale/VideoFrameRate, i == 0)
		}
		c.StartTrack(2, int64(s*audioTimescale))
		for i := range AudioFrameRate {
			c.Add(numberedFrame(0xfc, s*AudioFrameRate+i, frameSize), audioTimescale/AudioFrameRate, 0, true)
		}
		b = append(b, c.Fragment(int64(s+1))...)
	}
	return b
}

// picture is one unit, behind its length.
func videoSample(n int) []byte {
	nal := numberedFrame(0x41, n, frameSize)
	if n%VideoFrameRate == 0 {
		nal = numberedFrame(0x65, n, keyframeSize)
	}
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(nal))), nal...)
}

func numberedFrame(first byte, n, size int) []byte {
	b := make([]byte, size)
	b[0] = first
	binary.BigEndian.PutUint32(b[1:], uint32(n))
	return b
}

// Number says which picture or sound begins in the payload of a packet. It is false for parameter sets, and for what goes on with one.
func FrameNumber(payload []byte) (n int, ok bool) {
	switch {
	case payload[0]&31 == 28 && payload[0] != 0xfc: // a part of a unit: its header is in two bytes
		if payload[1]&0x80 == 0 {
			return 0, false
		}
		payload = payload[1:]
	case payload[0]&31 == 7 && payload[0] != 0xfc, payload[0]&31 == 8 && payload[0] != 0xfc:
		return 0, false
	}
	return int(binary.BigEndian.Uint32(payload[1:])), true
}

func box(kind string, content ...[]byte) []byte {
	body := bytes.Join(content, nil)
	return append(append(binary.BigEndian.AppendUint32(nil, uint32(len(body)+8)), kind...), body...)
}

func videoEntry() []byte {
	entry := make([]byte, 78)
	entry[7] = 1
	binary.BigEndian.PutUint16(entry[24:], 96)
	binary.BigEndian.PutUint16(entry[26:], 64)
	entry[41], entry[75] = 1, 24
	sps, pps := []byte{0x67, 0x42, 0xc0, 0x1e, 0xd9, 0x01, 0x80}, []byte{0x68, 0xce, 0x3c, 0x80}
	return box("avc1", entry, box("avcC", []byte{1, 0x42, 0xc0, 0x1e, 0xff, 0xe1, 0, byte(len(sps))}, sps, []byte{1, 0, byte(len(pps))}, pps))
}

func audioEntry() []byte {
	entry := make([]byte, 28)
	entry[7], entry[17], entry[19] = 1, 2, 16
	binary.BigEndian.PutUint16(entry[24:], audioTimescale)
	return box("Opus", entry, box("dOps", []byte{0, 2, 1, 0x38, 0, 0, 0xbb, 0x80, 0, 0, 0}))
}

// Memory is a film.File.
type MemoryFile []byte

// Size implements film.File.
func (m MemoryFile) Size() int64 { return int64(len(m)) }

// Range implements film.File.
func (m MemoryFile) Range(ctx context.Context, from, to int64) ([]byte, error) {
	return m[min(from, m.Size()):min(to, m.Size())], ctx.Err()
}
