package sources

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"strconv"
	"time"

	"weir/proxy/rtp"
	"weir/splitter/mpegts"
)

// A multiplex is a transport stream, which may have several programmes.
type Multiplex interface {
	// choose has one programme pass alone, by its number.
	SelectProgram(program int)
	// ahead shows what comes before Run does, until it is enough. Run gives that, too.
	Peek(ctx context.Context, show func(ts []byte) (enough bool)) error
}

// maxAhead is how much is read to find out which programmes there are, in bytes: half a second of a whole transponder.
const MaxPeek = 4 << 20

// choose has one programme of a source pass alone. If there is none with that number, the error says which there are.
func choose(ctx context.Context, s Source, program string) error {
	n, err := strconv.ParseUint(program, 10, 16)
	m, ok := s.(Multiplex)
	if !ok || err != nil {
		return BadSourcef("there is no programme %.20q to choose: only transport streams have several", program)
	}
	if m.SelectProgram(int(n)); n == 0 {
		return nil // all pass
	}
	door, now, wrong := mpegts.StartFilter{Program: int(n)}, time.Now(), error(nil)
	err = m.Peek(ctx, func(ts []byte) bool {
		if wrong == nil {
			_, wrong = door.Filter(ts, now)
		}
		return wrong != nil || door.HasProgram()
	})
	if wrong != nil {
		return BadSourcef("%w", wrong)
	}
	return err
}

func (r *rolling) Peek(_ context.Context, show func([]byte) bool) error {
	(&Aligner{}).Align(r.first.data, func(ts []byte) { show(ts) })
	return nil
}

func (e *endless) Peek(ctx context.Context, show func([]byte) bool) error {
	defer context.AfterFunc(ctx, e.end)()
	var early bytes.Buffer
	in, align, buf := io.TeeReader(e.Reader, &early), Aligner{}, make([]byte, 64<<10)
	for enough := false; !enough && early.Len() < MaxPeek; {
		n, err := in.Read(buf)
		align.Align(buf[:n], func(ts []byte) { enough = show(ts) || enough })
		if err != nil && !enough {
			return PreferTimeout(ctx, fmt.Errorf("the answer has ended: %w", err))
		}
	}
	e.Reader = io.MultiReader(&early, e.Reader)
	return nil
}

func (d *datagrams) Peek(ctx context.Context, show func([]byte) bool) error {
	defer d.until(ctx)()
	align, enough, size := Aligner{}, false, 0
	look := func(b []byte) {
		if size += len(b); d.inRTP {
			b = rtp.Payload(b)
		}
		align.Align(b, func(ts []byte) { enough = show(ts) || enough })
	}
	for _, b := range d.early {
		look(b)
	}
	for !enough && size < MaxPeek {
		b, err := d.read()
		if err != nil {
			return PreferTimeout(ctx, err)
		}
		d.early = append(d.early, bytes.Clone(b))
		look(b)
	}
	return nil
}
