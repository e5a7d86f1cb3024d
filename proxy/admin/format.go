package admin

import (
	"fmt"
	"math"
	"strconv"
)

// formatScaled formats f with the largest of units that keeps the number at or above 1. Each unit is step times the
// previous one.
func formatScaled(f, step float64, units []string) string {
	i := 0
	for math.Abs(f) >= step && i < len(units)-1 {
		f /= step
		i++
	}
	return formatNumber(f) + " " + units[i]
}

// formatNumber rounds f to three significant digits, but keeps all digits before the decimal point.
func formatNumber(f float64) string {
	if math.Abs(f) >= 100 {
		return strconv.FormatFloat(f, 'f', 0, 64)
	}
	return strconv.FormatFloat(round3(f), 'f', -1, 64)
}

func round3(f float64) float64 {
	r, _ := strconv.ParseFloat(strconv.FormatFloat(f, 'g', 3, 64), 64) // it was just formatted
	return r
}

// formatDuration formats a number of seconds in its two largest units.
func formatDuration(f float64) string {
	switch s := int64(f); {
	case f < 60:
		return formatNumber(f) + " s"
	case s < 3600:
		return fmt.Sprintf("%dm %ds", s/60, s%60)
	case s < 86400:
		return fmt.Sprintf("%dh %dm", s/3600, s%3600/60)
	default:
		return fmt.Sprintf("%dd %dh", s/86400, s%86400/3600)
	}
}
