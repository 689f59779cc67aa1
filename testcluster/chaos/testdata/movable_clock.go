// Package main is cmd/wpd, to which TestWeatherClock adds this file. The wall clock of that binary is ahead
// of the machine's by the seconds in the file that WPD_TEST_CLOCK names: 8 bytes that the test overwrites.
package main

import (
	"encoding/binary"
	"os"
	"reflect"
	"runtime"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

func init() {
	if file := os.Getenv("WPD_TEST_CLOCK"); file != "" {
		if err := replaceClock(file); err != nil {
			os.Stderr.WriteString("replace the clock: " + err.Error() + "\n")
			os.Exit(1)
		}
	}
}

var (
	clockStart = time.Now()
	clockAhead = new(int64)
)

// jumps is the code that goes on at an address, which follows it or is put at
// the offset, by architecture.
var jumps = map[string]func(to uint64) []byte{
	"amd64": func(to uint64) []byte { // mov rdx, to; jmp rdx
		return append(binary.LittleEndian.AppendUint64([]byte{0x48, 0xba}, to), 0xff, 0xe2)
	},
	"arm64": func(to uint64) []byte { // ldr x16, to; br x16
		return binary.LittleEndian.AppendUint64([]byte{0x50, 0, 0, 0x58, 0, 0x02, 0x1f, 0xd6}, to)
	},
}

// replaceClock has every call of time.Now in this process go on at movedNow, by
// a jump at its first instruction.
func replaceClock(file string) error {
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer f.Close() //nolint:errcheck // it stays mapped
	shared, err := unix.Mmap(int(f.Fd()), 0, 8, unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return err
	}
	clockAhead = (*int64)(unsafe.Pointer(unsafe.SliceData(shared)))
	memory, err := os.OpenFile("/proc/self/mem", os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer memory.Close() //nolint:errcheck // the write says whether it worked
	code := jumps[runtime.GOARCH](uint64(reflect.ValueOf(movedNow).Pointer()))
	_, err = memory.WriteAt(code, int64(reflect.ValueOf(time.Now).Pointer()))
	return err
}

// movedNow is time.Now with the wall clock moved. A time.Time begins with a word
// that has the wall clock's seconds from bit 30 on, next to the monotonic clock,
// which time.Since goes by.
func movedNow() time.Time {
	now := clockStart.Add(time.Since(clockStart))
	*(*uint64)(unsafe.Pointer(&now)) += uint64(atomic.LoadInt64(clockAhead)) << 30
	return now
}
