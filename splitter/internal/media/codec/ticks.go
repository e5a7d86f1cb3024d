package codec

import "time"

// ptsMask selects the 33 bits of an MPEG-TS timestamp.
const ptsMask = 1<<33 - 1

// Rescale converts ticks from one clock rate to another, rounding toward zero. It overflows only if the product of the
// two rates, or the result itself, does not fit in an int64.
func Rescale(ticks int64, from, to int) int64 {
	return ticks/int64(from)*int64(to) + ticks%int64(from)*int64(to)/int64(from)
}

// Ticks converts d to ticks of a clock rate, rounding toward zero. [weir/proxy/format/rtp.Ticks] rounds to the nearest
// tick.
func Ticks(d time.Duration, rate int) int64 { return Rescale(int64(d), int(time.Second), rate) }

// UnwrapPTS returns the timestamp closest to near that has the same low 33 bits as pts.
func UnwrapPTS(pts, near int64) int64 { return near + (pts-near)<<31>>31 }
