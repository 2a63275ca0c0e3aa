package arch

import (
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// rooms are the parts of package store, which store/doc.go describes. The name of a file begins with its room.
var rooms = []string{"apply", "keys", "leases", "queues", "indexes", "limits", "snapshots"}

// filesWithoutRoom put the rooms together.
var filesWithoutRoom = []string{"doc.go", "names.go", "state.go", "store.go"}

// crossings lists each function of package store that uses a field of another room. Before you add one, try a method
// of the room that owns the field.
var crossings = []string{
	// A restore hands what the entry has done so far to the rooms of the next state.
	"applier.replace uses indexRoom.indexScratch",
	"applier.replace uses leaseRoom.leaseScratch",
	"applier.replace uses limitRoom.limitScratch",
	"applier.replace uses queueRoom.queueScratch",
	// The goroutine that indexes a snapshot's keys also charges their entries to the quotas, in the same pass.
	"nonKeyReader.addEntries uses limitRoom.quotas",
	// A command reads the live indexes and last reads through the same struct in which a View has their copies.
	"state.readingCommitted uses indexRoom.all",
	"state.readingCommitted uses limitRoom.lastReads",
}

func roomOf(file string) string {
	room, _, _ := strings.Cut(strings.TrimSuffix(filepath.Base(file), ".go"), "_")
	return room
}

func storeFiles(t *testing.T) []string {
	files, err := filepath.Glob("../../store/*.go")
	require.NoError(t, err)
	return slices.DeleteFunc(files, func(file string) bool { return strings.HasSuffix(file, "_test.go") })
}

func TestEveryFileOfStoreIsNamedForItsRoom(t *testing.T) {
	for _, file := range storeFiles(t) {
		if !slices.Contains(filesWithoutRoom, filepath.Base(file)) {
			assert.Contains(t, rooms, roomOf(file), file)
		}
	}
}

func TestRoomsUseOnlyTheListedFieldsOfOtherRooms(t *testing.T) {
	fset := token.NewFileSet()
	pkg, files, uses := typeCheckStore(t, fset)
	roomAt := func(pos token.Pos) string { return roomOf(fset.Position(pos).Filename) }

	// A room's fields are those of its private structs in a state or a Store. Every room may use those of apply.
	names := map[types.Object]string{}
	var add func(of types.Type)
	add = func(of types.Type) {
		if pointer, ok := of.(*types.Pointer); ok {
			of = pointer.Elem()
		}
		named, ok := of.(*types.Named)
		if !ok || named.Obj().Pkg() != pkg || named.Obj().Exported() || !slices.Contains(rooms[1:], roomAt(named.Obj().Pos())) {
			return
		}
		for field := range named.Underlying().(*types.Struct).Fields() {
			if names[field] = named.Obj().Name() + "." + field.Name(); field.Embedded() {
				add(field.Type())
			}
		}
	}
	for _, holder := range []string{"state", "Store"} {
		for field := range pkg.Scope().Lookup(holder).Type().Underlying().(*types.Struct).Fields() {
			add(field.Type())
		}
	}

	var found []string
	for _, file := range files {
		for _, decl := range file.Decls {
			for node := range ast.Preorder(decl) {
				id, _ := node.(*ast.Ident)
				if field := uses[id]; names[field] != "" && roomAt(field.Pos()) != roomAt(id.Pos()) {
					found = append(found, fmt.Sprint(nameOf(decl), " uses ", names[field]))
				}
			}
		}
	}
	slices.Sort(found)
	require.Equal(t, crossings, slices.Compact(found))
}

func nameOf(decl ast.Decl) string {
	f, ok := decl.(*ast.FuncDecl)
	switch {
	case !ok:
		return "a declaration"
	case f.Recv == nil:
		return f.Name.Name
	}
	return strings.TrimPrefix(types.ExprString(f.Recv.List[0].Type), "*") + "." + f.Name.Name
}

// typeCheckStore returns package store without its tests, and the object that each identifier refers to.
func typeCheckStore(t *testing.T, fset *token.FileSet) (*types.Package, []*ast.File, map[*ast.Ident]types.Object) {
	out, err := exec.Command("go", "list", "-export", "-deps", "-f", "{{.ImportPath}} {{.Export}}", "trivet/store").Output()
	require.NoError(t, err)
	exports := map[string]string{}
	for line := range strings.Lines(string(out)) {
		pkg, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		exports[pkg] = file
	}
	var files []*ast.File
	for _, name := range storeFiles(t) {
		file, err := parser.ParseFile(fset, name, nil, parser.SkipObjectResolution)
		require.NoError(t, err)
		files = append(files, file)
	}
	config := types.Config{Importer: importer.ForCompiler(fset, "gc", func(pkg string) (io.ReadCloser, error) { return os.Open(exports[pkg]) })}
	info := &types.Info{Uses: map[*ast.Ident]types.Object{}}
	pkg, err := config.Check("trivet/store", fset, files, info)
	require.NoError(t, err)
	return pkg, files, info.Uses
}
