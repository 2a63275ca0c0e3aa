package encode

import (
	"strings"

	"trivet/internal/apijson"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// Index returns an index's definition and state.
func Index(info store.IndexInfo) apijson.Index {
	doc := apijson.Index{
		Name: info.Spec.Name, State: strings.ToLower(info.State.String()),
		Entries: info.Entries, Skipped: info.Skipped, Bytes: info.Bytes, Documents: info.Documents, Total: info.Total,
	}
	doc.Prefix, doc.Prefix64 = apijson.Split(info.Spec.Prefix)
	doc.Unique, doc.Strict = info.Spec.Unique, apijson.UnlessZero(info.Spec.Strict)
	for _, f := range info.Spec.Fields {
		doc.Fields = append(doc.Fields, apijson.NewIndexField(f.Field, strings.ToLower(f.Type.String()), f.FoldAscii, []byte(f.Default), f.Each))
	}
	switch info.State {
	case trivetpb.SnapshotIndex_BUILDING:
		doc.Scanned = &info.Scanned
	case trivetpb.SnapshotIndex_FAILED:
		doc.Error = &info.Error
	}
	return doc
}

// Indexes writes a list of indexes.
func (w *Writer) Indexes(infos []store.IndexInfo) {
	w.document(apijson.Indexes{Indexes: apijson.ListOf(infos, Index)})
}

// IndexReport writes an index's report: the skipped and incomplete documents, and the groups of duplicates.
func (w *Writer) IndexReport(revision uint64, r store.IndexReport) {
	omitted := func(k store.OmittedKey) apijson.ReportedKey {
		return apijson.NewReportedKey(k.Key, k.Reason, k.EncodedTwice())
	}
	group := func(g store.DuplicateGroup) apijson.Findings[apijson.ReportedKey] {
		return apijson.NewFindings(g.Count, g.Keys, func(key string) apijson.ReportedKey { return apijson.NewReportedKey(key, "", false) })
	}
	w.document(apijson.IndexReport{
		Revision: revision, Total: r.Total, Skipped: apijson.NewFindings(r.SkippedCount, r.Skipped, omitted),
		Incomplete: apijson.NewFindings(r.IncompleteCount, r.Incomplete, omitted), Duplicates: apijson.NewFindings(r.DuplicateCount, r.Duplicates, group),
	})
}
