//go:build !race && !poison

package poison

const isEnabled = false
