package quorate.internal;

import java.util.function.Consumer;
import quorate.ConfigOptions;

/**
 * What the applier and the health checks of one configuration share.
 *
 * @param reports tells the cluster what became of a release
 * @param reporter tells the program of an error
 * @param closing fires when the settings or their client begin to close
 */
record ConfigContext(
    Core core,
    ConfigOptions options,
    ConfigReports reports,
    Consumer<Throwable> reporter,
    Signal closing) {}
