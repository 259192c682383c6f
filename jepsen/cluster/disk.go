package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"unsafe"
)

const (
	diskSize = "1G" // of a sparse file

	// FS_IOC_GOINGDOWN stops a file system; with this flag neither its journal nor its data are written out.
	goingDown           = 0x8004587D
	goingDownNoLogFlush = 2
)

func (n *Node) diskPath() string  { return filepath.Join(n.directory, "disk") }
func (n *Node) diskImage() string { return filepath.Join(n.directory, "disk.img") }

// makeDisk gives a node an ext4 of its own. It is mounted where only this run sees it, and so ends with the run.
func (n *Node) makeDisk() error {
	if err := os.MkdirAll(n.diskPath(), 0o755); err != nil {
		return err
	}
	if _, err := n.machine.run("", "mkfs.ext4", "-q", "-F", n.diskImage(), diskSize); err != nil {
		return err
	}
	if err := n.mountDisk(); err != nil {
		return errors.Join(err, os.Remove(n.diskImage()))
	}
	return nil
}

func (n *Node) mountDisk() error {
	_, err := n.machine.run("", "mount", "-o", "loop,noinit_itable", n.diskImage(), n.diskPath())
	return err
}

// CutPower takes from nodes, at one moment, their processes and all that their disks were not made to sync.
func CutPower(nodes []*Node) error {
	// The signal comes first: a sync that the cut interrupts may report success, which no machine lives to pass on.
	for _, node := range nodes {
		if err := node.signal(syscall.SIGKILL); err != nil {
			return err
		}
	}
	for _, node := range nodes {
		if err := stopFileSystem(node.diskPath()); err != nil {
			return err
		}
	}
	for _, node := range nodes {
		<-node.ended
		if _, err := node.machine.run("", "umount", node.diskPath()); err != nil {
			return err
		}
		if err := node.mountDisk(); err != nil {
			return err
		}
	}
	return nil
}

func stopFileSystem(path string) error {
	// Were nothing mounted there, the machine's own file system would be stopped.
	var inner, outer syscall.Stat_t
	if err := firstError(syscall.Stat(path, &inner), syscall.Stat(filepath.Dir(path), &outer)); err != nil {
		return err
	}
	if inner.Dev == outer.Dev {
		return fmt.Errorf("%s is no file system of its own", path)
	}
	folder, err := os.Open(path)
	if err != nil {
		return err
	}
	defer folder.Close()
	flags := uint32(goingDownNoLogFlush)
	if _, _, errno := syscall.Syscall(syscall.SYS_IOCTL, folder.Fd(), goingDown, uintptr(unsafe.Pointer(&flags))); errno != 0 {
		return fmt.Errorf("cannot cut the power of %s: %w", path, errno)
	}
	return nil
}

// FlipBits inverts a bit in each of some data files of a node that doesn't run, and tells which. It spares the files that
// say who the node is: no other node can make those good.
func (n *Node) FlipBits(dice *rand.Rand, count int) ([]string, error) {
	folder := filepath.Join(n.dataPath(), "shard-0000")
	entries, err := os.ReadDir(folder)
	if err != nil {
		return nil, err
	}
	// A kind is chosen first, or the few files of the log that are not sealed would hardly ever be hit.
	kinds := make([][]string, 5)
	for _, entry := range entries {
		path := filepath.Join(folder, entry.Name())
		for kind, ending := range []string{".log", ".tab", ".idx", "MANIFEST"} {
			if !strings.HasSuffix(path, ending) {
				continue
			}
			if _, err := os.Stat(strings.TrimSuffix(path, ending) + ".idx"); ending == ".log" && err != nil {
				kind = len(kinds) - 1
			}
			kinds[kind] = append(kinds[kind], path)
		}
	}
	var flipped []string
	for tries := 20 * count; tries > 0 && len(flipped) < count; tries-- {
		paths := kinds[dice.Intn(len(kinds))]
		if len(paths) == 0 {
			continue
		}
		place, err := flipBit(dice, paths[dice.Intn(len(paths))])
		if err != nil {
			return nil, err
		}
		if place != "" {
			flipped = append(flipped, place)
		}
	}
	return flipped, nil
}

// flipBit changes a byte that is not zero, since most of a log is padding. It returns nothing for a file without one.
func flipBit(dice *rand.Rand, path string) (string, error) {
	content, err := os.ReadFile(path)
	content = bytes.TrimRight(content, "\x00")
	if err != nil || len(content) == 0 {
		return "", err
	}
	at := dice.Intn(len(content))
	for content[at] == 0 {
		at = dice.Intn(len(content))
	}
	return fmt.Sprintf("%s at %d", filepath.Base(path), at), writeAt(path, int64(at), []byte{content[at] ^ 1<<dice.Intn(8)})
}
