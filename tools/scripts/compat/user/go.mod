// A module of its own, because it is built against two versions of trivet: by a workspace that
// tools/scripts/compat/run makes for each.
module trivet-compat

go 1.26.0
