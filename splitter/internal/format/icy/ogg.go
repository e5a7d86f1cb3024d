package icy

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"weir/splitter/internal/media"
	"weir/splitter/internal/media/frames"
)

// An oggReader extracts Opus packets from Ogg pages (RFC 3533, RFC 7845). Servers chain a new logical stream for each
// title.
type oggReader struct {
	in      *bufio.Reader
	onTitle func(string)

	lacing      []byte // the unread lacing values of the current page
	isFirstPage bool   // the page starts a logical stream
	packet      []byte
	f           frame
	opusMapping string // of the current logical stream
}

var errOgg = errors.New("malformed Ogg stream")

func (o *oggReader) next() (*frame, error) {
	for {
		first, err := o.readPacket()
		if err != nil {
			return nil, err
		}
		switch p := o.packet; {
		case bytes.HasPrefix(p, []byte("OpusTags")):
			if title := titleFromComments(p[8:]); title != "" {
				o.onTitle(title)
			}
		case bytes.HasPrefix(p, []byte("OpusHead")):
			const tableOffset = 19 // RFC 7845 §5.1
			if o.opusMapping = ""; len(p) > tableOffset+2 && p[18] != 0 && p[tableOffset] > 1 {
				o.opusMapping = string(p[tableOffset:min(len(p), tableOffset+2+int(p[9]))])
			} else if len(p) > 9 && p[9] > 2 {
				return nil, fmt.Errorf("%w: Opus with %d channels and no channel mapping", ErrFormat, p[9])
			}
		case first:
			return nil, fmt.Errorf("%w: Ogg with %.8q", ErrFormat, p)
		default:
			if ticks := frames.OpusTicks(p); ticks > 0 {
				o.f = frame{
					data: p, duration: time.Duration(ticks) * time.Second / 48000,
					format: audioFormat{codec: media.Opus, opus: o.opusMapping},
				}
				return &o.f, nil
			}
		}
	}
}

// readPacket reads the next packet into o.packet, and reports whether it is the first of a logical stream.
func (o *oggReader) readPacket() (first bool, err error) {
	o.packet = o.packet[:0]
	for {
		for len(o.lacing) == 0 {
			if err := o.readPageHeader(); err != nil {
				return false, err
			}
		}
		n := int(o.lacing[0])
		o.lacing = o.lacing[1:]
		at := len(o.packet)
		if at+n > maxOggPacketSize {
			return false, errOgg
		}
		o.packet = append(o.packet, make([]byte, n)...)
		if _, err := io.ReadFull(o.in, o.packet[at:]); err != nil {
			return false, err
		}
		if n < 255 {
			first, o.isFirstPage = o.isFirstPage, false
			return first, nil
		}
	}
}

// maxOggPacketSize bounds a packet. It is large because comment headers may contain cover art.
const maxOggPacketSize = 16 << 20

// readPageHeader reads the header and the segment table of the next page.
func (o *oggReader) readPageHeader() error {
	var h [27]byte
	if _, err := io.ReadFull(o.in, h[:]); err != nil {
		return err
	}
	if string(h[:4]) != "OggS" || h[4] != 0 {
		return errOgg
	}
	o.lacing = make([]byte, h[26])
	if _, err := io.ReadFull(o.in, o.lacing); err != nil {
		return err
	}
	if h[5]&1 == 0 {
		o.packet = o.packet[:0] // not a continued page, so a partial packet is lost
	}
	o.isFirstPage = h[5]&2 != 0
	return nil
}

// titleFromComments returns "artist - title" from a Vorbis comment header, or whichever of the two it has.
func titleFromComments(b []byte) string {
	take := func() (text []byte) {
		if len(b) < 4 {
			return nil
		}
		n := int(min(binary.LittleEndian.Uint32(b), uint32(len(b)-4)))
		text, b = b[4:4+n], b[4+n:]
		return text
	}
	take() // the vendor string
	if len(b) < 4 {
		return ""
	}
	b = b[4:]
	var artist, title string
	for len(b) > 4 {
		name, value, _ := strings.Cut(decodeText(take()), "=")
		switch strings.ToUpper(name) {
		case "ARTIST":
			artist = value
		case "TITLE":
			title = value
		}
	}
	if artist != "" && title != "" {
		return artist + " - " + title
	}
	return artist + title
}
