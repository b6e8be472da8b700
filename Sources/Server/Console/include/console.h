#pragma once

// The files in ../Web. Names and texts are UTF-8, and end with a zero.
int martlet_console_count(void);
const char *_Nonnull martlet_console_name(int index);
const unsigned char *_Nonnull martlet_console_text(int index);
