#include "console.h"

#pragma clang diagnostic ignored "-Wc23-extensions"

typedef const unsigned char Text[];

// Every file in Web: Tests/Server/Console compares the two.
static const struct {
    const char *name;
    const unsigned char *text;
} files[] = {
    {"cluster/activity.js", (Text){
#embed "Web/cluster/activity.js" suffix(, 0)
    }},
    {"cluster/banner.js", (Text){
#embed "Web/cluster/banner.js" suffix(, 0)
    }},
    {"cluster/findings.js", (Text){
#embed "Web/cluster/findings.js" suffix(, 0)
    }},
    {"cluster/members.js", (Text){
#embed "Web/cluster/members.js" suffix(, 0)
    }},
    {"cluster/plot.js", (Text){
#embed "Web/cluster/plot.js" suffix(, 0)
    }},
    {"cluster/pulse.js", (Text){
#embed "Web/cluster/pulse.js" suffix(, 0)
    }},
    {"cluster/samples.js", (Text){
#embed "Web/cluster/samples.js" suffix(, 0)
    }},
    {"cluster/view.js", (Text){
#embed "Web/cluster/view.js" suffix(, 0)
    }},
    {"common/api.js", (Text){
#embed "Web/common/api.js" suffix(, 0)
    }},
    {"common/bytes.js", (Text){
#embed "Web/common/bytes.js" suffix(, 0)
    }},
    {"common/dialog.js", (Text){
#embed "Web/common/dialog.js" suffix(, 0)
    }},
    {"common/dom.js", (Text){
#embed "Web/common/dom.js" suffix(, 0)
    }},
    {"common/failure.js", (Text){
#embed "Web/common/failure.js" suffix(, 0)
    }},
    {"common/format.js", (Text){
#embed "Web/common/format.js" suffix(, 0)
    }},
    {"common/login.js", (Text){
#embed "Web/common/login.js" suffix(, 0)
    }},
    {"common/repeat.js", (Text){
#embed "Web/common/repeat.js" suffix(, 0)
    }},
    {"common/rights.js", (Text){
#embed "Web/common/rights.js" suffix(, 0)
    }},
    {"common/route.js", (Text){
#embed "Web/common/route.js" suffix(, 0)
    }},
    {"common/session.js", (Text){
#embed "Web/common/session.js" suffix(, 0)
    }},
    {"common/watch.js", (Text){
#embed "Web/common/watch.js" suffix(, 0)
    }},
    {"common/widgets.js", (Text){
#embed "Web/common/widgets.js" suffix(, 0)
    }},
    {"icon.svg", (Text){
#embed "Web/icon.svg" suffix(, 0)
    }},
    {"index.html", (Text){
#embed "Web/index.html" suffix(, 0)
    }},
    {"keys/breadcrumbs.js", (Text){
#embed "Web/keys/breadcrumbs.js" suffix(, 0)
    }},
    {"keys/browser.js", (Text){
#embed "Web/keys/browser.js" suffix(, 0)
    }},
    {"keys/changes.js", (Text){
#embed "Web/keys/changes.js" suffix(, 0)
    }},
    {"keys/editor.js", (Text){
#embed "Web/keys/editor.js" suffix(, 0)
    }},
    {"keys/field.js", (Text){
#embed "Web/keys/field.js" suffix(, 0)
    }},
    {"keys/history.js", (Text){
#embed "Web/keys/history.js" suffix(, 0)
    }},
    {"keys/key.js", (Text){
#embed "Web/keys/key.js" suffix(, 0)
    }},
    {"keys/level.js", (Text){
#embed "Web/keys/level.js" suffix(, 0)
    }},
    {"keys/levels.js", (Text){
#embed "Web/keys/levels.js" suffix(, 0)
    }},
    {"keys/live.js", (Text){
#embed "Web/keys/live.js" suffix(, 0)
    }},
    {"keys/past.js", (Text){
#embed "Web/keys/past.js" suffix(, 0)
    }},
    {"keys/search.js", (Text){
#embed "Web/keys/search.js" suffix(, 0)
    }},
    {"keys/store.js", (Text){
#embed "Web/keys/store.js" suffix(, 0)
    }},
    {"keys/tree.js", (Text){
#embed "Web/keys/tree.js" suffix(, 0)
    }},
    {"keys/usage.js", (Text){
#embed "Web/keys/usage.js" suffix(, 0)
    }},
    {"keys/view.js", (Text){
#embed "Web/keys/view.js" suffix(, 0)
    }},
    {"leases/lease.js", (Text){
#embed "Web/leases/lease.js" suffix(, 0)
    }},
    {"leases/view.js", (Text){
#embed "Web/leases/view.js" suffix(, 0)
    }},
    {"main.js", (Text){
#embed "Web/main.js" suffix(, 0)
    }},
    {"shortcuts.js", (Text){
#embed "Web/shortcuts.js" suffix(, 0)
    }},
    {"style/base.css", (Text){
#embed "Web/style/base.css" suffix(, 0)
    }},
    {"style/views.css", (Text){
#embed "Web/style/views.css" suffix(, 0)
    }},
    {"tenants/table.js", (Text){
#embed "Web/tenants/table.js" suffix(, 0)
    }},
    {"tenants/view.js", (Text){
#embed "Web/tenants/view.js" suffix(, 0)
    }},
    {"users/forms.js", (Text){
#embed "Web/users/forms.js" suffix(, 0)
    }},
    {"users/view.js", (Text){
#embed "Web/users/view.js" suffix(, 0)
    }},
    {"values/diff.js", (Text){
#embed "Web/values/diff.js" suffix(, 0)
    }},
    {"values/hex.js", (Text){
#embed "Web/values/hex.js" suffix(, 0)
    }},
    {"values/json.js", (Text){
#embed "Web/values/json.js" suffix(, 0)
    }},
    {"values/kubernetes.js", (Text){
#embed "Web/values/kubernetes.js" suffix(, 0)
    }},
    {"values/kubernetes.json", (Text){
#embed "Web/values/kubernetes.json" suffix(, 0)
    }},
    {"values/protobuf.js", (Text){
#embed "Web/values/protobuf.js" suffix(, 0)
    }},
    {"values/value.js", (Text){
#embed "Web/values/value.js" suffix(, 0)
    }},
    {"values/yaml.js", (Text){
#embed "Web/values/yaml.js" suffix(, 0)
    }},
};

int martlet_console_count(void) { return sizeof files / sizeof files[0]; }
const char *martlet_console_name(int index) { return files[index].name; }
const unsigned char *martlet_console_text(int index) { return files[index].text; }
