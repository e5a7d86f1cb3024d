package mp4

// A Stored is a track of a file, as that declares it.
type TrackInfo struct {
	Codec         string // as RFC 6381 has it
	Rate          int    // ticks per second
	Width, Height int    // in pixels; 0 for sound
	Channels      int    // 0 for pictures
	Entry         []byte // its sample entry
	Matrix        []byte // how its pictures are turned and moved, as tkhd has it; nil: they stay as they are
}

// StoredHead declares tracks of a file, which get the numbers 1, 2 …
func NewInitSegment(tracks []TrackInfo) *InitSegment {
	var configs []*trackConfig
	for _, t := range tracks {
		f := &trackConfig{codec: t.Codec, handler: "soun", timescale: t.Rate, sampleRate: t.Rate, channels: t.Channels, width: t.Width, height: t.Height, entry: t.Entry, matrix: t.Matrix}
		if t.Width > 0 {
			f.handler = "vide"
		}
		configs = append(configs, f)
	}
	return newInitSegment(configs)
}

// A Cut gathers stored samples for a fragment. They are copied when that is made.
type FragmentBuilder struct{ runs []sampleRun }

// Track begins with the samples of another track, of which the first one is decoded at a time in ticks.
func (c *FragmentBuilder) StartTrack(number int, at int64) {
	c.runs = append(c.runs, sampleRun{track: number, dts: at})
}

// Add takes a sample of that track: how long it lasts, and how much later than decoded it is shown, in ticks.
func (c *FragmentBuilder) Add(data []byte, ticks, ptsOffset int, key bool) {
	r := &c.runs[len(c.runs)-1]
	r.samples = append(r.samples, sample{data, ticks, ptsOffset, key})
}

// Move has a track decoded by so many ticks later.
func (c *FragmentBuilder) Shift(number int, ticks int64) {
	for i := range c.runs {
		if c.runs[i].track == number {
			c.runs[i].dts += ticks
		}
	}
}

// Fragment is all of it. There is none of a track without samples.
func (c *FragmentBuilder) Fragment(number int64) []byte {
	var some []sampleRun
	for _, r := range c.runs {
		if len(r.samples) > 0 {
			some = append(some, r)
		}
	}
	return marshalFragment(number, some)
}
