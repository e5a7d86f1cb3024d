package mp4

import "slices"

// A FragmentBuilder builds a fragment from stored samples. It copies their data only in Fragment. The zero value is
// ready to use.
type FragmentBuilder struct{ runs []sampleRun }

// StartTrack starts the samples of the track with the given ID. at is the first sample's DTS in ticks.
func (b *FragmentBuilder) StartTrack(number int, at int64) {
	b.runs = append(b.runs, sampleRun{track: number, dts: at})
}

// Add appends a sample to the current track. Its duration and its PTS minus DTS are in ticks.
func (b *FragmentBuilder) Add(data []byte, ticks, ptsOffset int, key bool) {
	r := &b.runs[len(b.runs)-1]
	r.samples = append(r.samples, sample{data, ticks, ptsOffset, key, nil})
}

// Shift adds ticks to the decode times of the track with the given ID.
func (b *FragmentBuilder) Shift(number int, ticks int64) {
	for i := range b.runs {
		if b.runs[i].track == number {
			b.runs[i].dts += ticks
		}
	}
}

// Fragment returns the fragment with the given sequence number. Tracks without samples are left out.
func (b *FragmentBuilder) Fragment(number int64) []byte {
	return marshalFragment(number, b.filledRuns())
}

// FragmentParts returns the bytes of Fragment without copying the samples: a header, and then the data given to Add.
func (b *FragmentBuilder) FragmentParts(number int64) [][]byte {
	return marshalParts(number, b.filledRuns())
}

// filledRuns returns the runs that have samples.
func (b *FragmentBuilder) filledRuns() []sampleRun {
	return slices.DeleteFunc(slices.Clone(b.runs), func(r sampleRun) bool { return len(r.samples) == 0 })
}
