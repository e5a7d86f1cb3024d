// Package prefetch loads the state of a stream into the CPU's cache before a frame passes through it.
//
// With hundreds of streams, the state of each has left the cache by its next frame. That frame visits dozens of small
// objects, and waits for each before it learns the address of the next. Loading them from a list lets the misses
// overlap: in a virtual machine, one took 295 ns in a chain of pointers, and 51 ns from a list.
//
// A list is only a hint. An object that is missing from it, or no longer used, costs time and nothing else.
//
// The package is internal to Weir, and may change in any release. It is importable only because two top-level
// directories share it.
package prefetch

import (
	"reflect"
	"unsafe"
)

const (
	cacheLine = 64 // bytes
	// maxObject is how many bytes of one object are loaded.
	maxObject = 2 << 10
	// maxLines bounds a list. A stream with one viewer has about 350.
	maxLines = 1024
	// listTTL is after how many loads a list is collected again, which costs about as much as ten of them.
	listTTL = 128
	// firstCollection is how many loads do nothing. Shorter use does not repay the list.
	firstCollection = 8
)

// A Lister is an object that uses further objects for each frame.
type Lister interface {
	// ListState adds those objects to l. It takes the locks that guard the pointers to them. Listers must form no cycle.
	ListState(l *List)
}

// A List holds one address in each cache line of some objects, and keeps them alive. The zero value is ready to use.
type List struct {
	lines []*byte
	loads uint8
	sum   byte // keeps the compiler from removing the loads
}

// Load loads root, and the objects that it has recently listed.
func (l *List) Load(root Lister) {
	if l.loads%listTTL == firstCollection {
		clear(l.lines)
		l.lines = l.lines[:0]
		l.Add(root)
	}
	l.loads++
	l.sum = load(l.lines)
}

// Add adds the targets of pointers and the arrays of slices, and calls those that are Listers. It also adds the
// targets of the pointers in a slice. It ignores all other values, and nil.
func (l *List) Add(objects ...any) {
	for _, o := range objects {
		l.add(reflect.ValueOf(o))
	}
}

func (l *List) add(v reflect.Value) {
	switch kind := v.Kind(); {
	case kind == reflect.Interface:
		l.add(v.Elem())
	case kind == reflect.Pointer && !v.IsNil():
		l.addMemory(v.UnsafePointer(), v.Type().Elem().Size())
		if lister, ok := v.Interface().(Lister); ok {
			lister.ListState(l)
		}
	case kind == reflect.Slice:
		element := v.Type().Elem()
		l.addMemory(v.UnsafePointer(), uintptr(v.Cap())*element.Size())
		if element.Kind() == reflect.Pointer || element.Kind() == reflect.Interface {
			for i := range v.Len() {
				l.add(v.Index(i))
			}
		}
	}
}

func (l *List) addMemory(p unsafe.Pointer, size uintptr) {
	for at := uintptr(0); at < min(size, maxObject) && len(l.lines) < maxLines; {
		l.lines = append(l.lines, (*byte)(unsafe.Add(p, at)))
		at += cacheLine - (uintptr(p)+at)%cacheLine
	}
}
