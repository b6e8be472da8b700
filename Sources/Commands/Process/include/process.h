/* What concerns a whole process, and is therefore left to the programs: no library product links this. */

/* From now on a fatal signal prints the addresses of the crashed thread. */
void martlet_report_crashes(void);

/* Ignores the signals that would end this process, and do not end a program in Go. Children inherit that. */
void martlet_ignore_stray_signals(void);

/* Returns 1 if this process ignores the signal, and otherwise 0. */
int martlet_ignores_signal(int number);

/* Returns an entry of `environ`. The one after the last is NULL, and no later one may be asked for. */
const char *martlet_environment_entry(long index);

/* Sets the name that `ps -C` and `pkill` look for. To be called on the main thread. */
void martlet_name_process(const char *name);

/* Makes this process the parent of those descendants whose own parent exits. Returns 0, or -1 with errno set. */
int martlet_adopt_orphans(void);

/* Returns a non-blocking signalfd for SIGCHLD, which all threads must have blocked, or -1 with errno set. */
int martlet_open_child_exits(void);

/* Signals the process whose directory in /proc is open as `directory`. Returns 0, or -1 with errno set. */
int martlet_signal_process(int directory, int number);

/* Ends the process unless so many more threads can run. Where one is refused, NIO traps and libdispatch hangs. */
void martlet_require_threads(int wanted);
