package index

import "testing"

func TestLimitedSinkStopsAtItsLimits(t *testing.T) {
	for size, fit := range map[int]int{0: MaxSegmentSamples, 1 << 20: MaxSegmentSize >> 20} {
		sink, data := sizeLimitedSink{SampleSink: sampleFunc(func([]byte, bool) {})}, make([]byte, size)
		sink.samples, sink.bytes = fit-1, int64((fit-1)*size)
		if sink.Add(nil, 1, 0, true); sink.isExceeded() {
			t.Errorf("%d samples of %d bytes are refused", fit, size)
		}
		sink.bytes += int64(size)
		if sink.Add(data, 1, 0, true); !sink.isExceeded() {
			t.Errorf("%d samples of %d bytes are accepted", fit+1, size)
		}
	}
}
